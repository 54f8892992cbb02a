/// The output of `a2 serve --generate-unit`: a systemd unit that runs a2 with the other flags given.
///
/// Requires systemd 252. Its sandbox forbids only features that a2 does not need.
import A2Options

public enum ServiceUnit {
    /// Rejects secrets, since units are world-readable, and relative paths, since the working directory differs.
    public static func text(executable: String, flags: [FlagValue]) throws(UsageError) -> String {
        var command = [executable, "serve"]
        for flag in flags {
            guard let row = flag.option?.row else {
                throw UsageError("a unit needs a2's own flags: --check-config shows those for \(flag.spelling)")
            }
            if row.isSecret {
                throw UsageError(
                    "every user may read a unit: give a password with --password-file, not \(flag.spelling)")
            }
            if row.kind == .path, !flag.value.hasPrefix("/"), !flag.value.hasPrefix("%"), !flag.value.isEmpty {
                throw UsageError("a unit needs an absolute path: \(flag.spelling)=/...")
            }
            let isNegated = flag.spelling == "--no-\(row.name)"
            // Doubles a trailing percent sign, which systemd would take for the start of a specifier.
            let value = flag.value.hasSuffix("%") && !flag.value.hasSuffix("%%") ? flag.value + "%" : flag.value
            command.append(isNegated ? flag.spelling : "\(flag.spelling)=\(value)")
        }
        return head + "ExecStart=" + command.map(quoted).joined(separator: " ") + "\n" + rest
    }

    /// Quotes a word of ExecStart. Specifiers such as %d and %S are preserved.
    private static func quoted(_ word: String) -> String {
        var text = ""
        var needsQuotes = word.isEmpty
        for character in word {
            switch character {
            case "\\": text += "\\\\"
            case "\"": text += "\\\""
            case "$": text += "$$"
            case "\n": text += "\\n"
            default: text.append(character)
            }
            needsQuotes = needsQuotes || " \t'\"\\;\n".contains(character)
        }
        return needsQuotes ? "\"" + text + "\"" : text
    }

    private static let head = """
        # A unit for systemd, made by `a2 serve --generate-unit`. As /etc/systemd/system/a2.service it is started with
        #     systemctl daemon-reload && systemctl enable --now a2
        # It reads /etc/a2/a2.toml where that exists, and keeps its data below /var/lib/a2. To change it, write what
        # differs with `systemctl edit a2`.

        [Unit]
        Description=a2, a Redis-compatible database
        Documentation=man:a2-serve(8) man:a2.toml(5)
        Wants=network-online.target
        After=network-online.target time-sync.target

        [Service]
        Type=notify

        """

    private static let rest = """
        ExecReload=/bin/kill -HUP $MAINPID
        # The node extends this until it has loaded its data, joined its cluster and caught up.
        TimeoutStartSec=90
        # Bringing the last writes to disk and to peers may take a while.
        TimeoutStopSec=90
        WatchdogSec=30
        Restart=on-failure
        RestartSec=1
        # A restart cannot fix invalid arguments, corrupt data or an invalid configuration.
        RestartPreventExitStatus=2 5 6

        # Runs as the user a2 if it exists, and otherwise as a dynamic user.
        User=a2
        DynamicUser=yes
        StateDirectory=a2
        StateDirectoryMode=0700
        WorkingDirectory=%S/a2
        ConfigurationDirectory=a2
        ConfigurationDirectoryMode=0755
        # CONFIG REWRITE needs a user a2 that owns the file: useradd --system a2 && chown -R a2 /etc/a2
        UMask=0077
        # To keep a secret readable only by root, load it here and pass --password-file=%d/password.
        #LoadCredential=password:/etc/a2/password

        # Each client, peer link and open file needs a file descriptor.
        LimitNOFILE=65536

        NoNewPrivileges=yes
        CapabilityBoundingSet=
        LockPersonality=yes
        MemoryDenyWriteExecute=yes
        PrivateDevices=yes
        PrivateTmp=yes
        ProtectClock=yes
        ProtectControlGroups=yes
        ProtectHome=yes
        ProtectHostname=yes
        ProtectKernelLogs=yes
        ProtectKernelModules=yes
        ProtectKernelTunables=yes
        ProtectProc=invisible
        ProtectSystem=strict
        RemoveIPC=yes
        RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
        RestrictNamespaces=yes
        RestrictRealtime=yes
        RestrictSUIDSGID=yes
        SystemCallArchitectures=native
        SystemCallFilter=@system-service
        SystemCallErrorNumber=EPERM

        [Install]
        WantedBy=multi-user.target

        """
}
