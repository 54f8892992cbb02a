/// The output of `a2 generate kubernetes`: the three nodes of one region, in one Kubernetes cluster.
import A2Options

public struct KubernetesSet {
    private let regions: [String]
    private let place: Int
    /// The domain under which every node of every region has a DNS name. Nil if there is one region.
    private let domain: String?

    public init(region: String?, regions given: [String], domain: String?) throws(UsageError) {
        let region = region ?? given.first ?? "default"
        regions = given.isEmpty ? [region] : given
        let isPlain = { (text: String) in
            !text.isEmpty && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-.".contains($0)) }
        }
        guard (regions + [domain ?? "a"]).allSatisfy(isPlain) else {
            throw UsageError("regions and --domain consist of letters, digits, '-' and '.'")
        }
        guard Set(regions).count == regions.count, regions.count <= 25, let place = regions.firstIndex(of: region)
        else {
            throw UsageError("--regions lists at most 25 regions, each once, and --region is one of them")
        }
        guard (regions.count > 1) == (domain != nil) else {
            throw UsageError("--domain and several --regions need each other: nodes find other regions by DNS")
        }
        self.place = place
        self.domain = domain
    }

    public var text: String {
        let objects = KubernetesManifest(
            region: region, ids: Self.ordinals(ofRegion: place), domain: domain,
            peerIDs: regions.indices.flatMap(Self.ordinals))
        return instructions + objects.text
    }

    private var region: String { regions[place] }

    /// The ordinals of a region's three pods. A pod's ordinal is its node id, so each region has a block of ten to
    /// itself.
    private static func ordinals(ofRegion place: Int) -> [Int] { (1...3).map { 10 * place + $0 } }

    private var instructions: String {
        let scope =
            domain == nil
            ? "# For several regions, see --regions and --domain in a2 help generate."
            : """
            # Generate one file for each of \(regions.joined(separator: ", ")), with the same --regions, and apply it in that region.
            # Create the certificates and secrets once, and use the same in all regions. Each node gets a load balancer,
            # whose DNS name is published by ExternalDNS or by you. Make them internal if the regions share a network.
            """
        return """
            # Three nodes of region \(region), for Kubernetes 1.28 and later.
            \(scope)
            # Push the image of `a2 generate dockerfile`, name it below, and then:
            #   a2 certificates authority
            #   a2 certificates server a2 a2.NAMESPACE.svc localhost 127.0.0.1 '*.\(domain ?? "a2-peers.NAMESPACE.svc")'
            #   (umask 077; openssl rand -hex 32 > peers; openssl rand -hex 32 > password)
            #   kubectl create secret generic a2 --from-file=peers --from-file=password
            #   kubectl create secret generic a2-tls --from-file=certificates/ca.crt \\
            #       --from-file=tls.crt=certificates/a2.crt --from-file=tls.key=certificates/a2.key
            #   kubectl apply -f a2.yaml
            #   kubectl exec a2-\(Self.ordinals(ofRegion: place)[0]) -- a2 status --wait 5m
            # To change the number of nodes, run this first. Then change replicas and size below, and apply the file again:
            #   kubectl exec a2-\(Self.ordinals(ofRegion: place)[0]) -- sh /etc/a2/resize NUMBER
            # The chart of `a2 generate helm` does that by itself, and has more settings. See: a2 help kubernetes

            """
    }
}
