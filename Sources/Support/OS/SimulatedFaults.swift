/// A shifted wall clock and a full disk that only this process sees, so that a test can cause them without root.
import A2CLinux

public enum SimulatedFaults {
    public static func shiftWallClock(milliseconds: Int32) { a2_shift_wall_clock(Int64(milliseconds) * 1_000_000) }

    public static func setDisk(isFull: Bool) { a2_simulate_full_disk(isFull ? 1 : 0) }
}
