/// The login to S3: static keys from the AWS variables or the credentials file, or the temporary keys of a role.
///
/// A role is used only if it is configured, so no request goes to a metadata address by chance.
import A2Base
import A2OS

struct S3Keys {
    let id: String
    let secret: String
    let token: String?
}

final class S3Login {
    private let http: HTTPClient
    private let environment = Environment.all.filter { !$0.value.isEmpty }
    private var temporary: (keys: S3Keys, fetchedAt: MonotonicTime)?

    /// How long temporary keys are used before they are fetched again. Every source offers new keys at least five
    /// minutes before the old ones expire, so no clock has to be trusted.
    private static let renewalMilliseconds: Int64 = 240_000

    init(_ http: HTTPClient) { self.http = http }

    var region: String {
        ["AWS_REGION", "AWS_DEFAULT_REGION"].compactMap { environment[$0] }.first ?? profile["REGION"] ?? "us-east-1"
    }

    func endpoint(of service: String) -> String? {
        environment["AWS_ENDPOINT_URL_" + service] ?? environment["AWS_ENDPOINT_URL"] ?? profile["ENDPOINT_URL"]
    }

    /// Discards the temporary keys after the store has refused them. Returns whether there were any, so that fetching
    /// new ones may help.
    func discardKeys() -> Bool { temporary.take() != nil }

    func keys() throws -> S3Keys {
        let profile = profile
        for login in [environment, profile] {
            guard let id = login["AWS_ACCESS_KEY_ID"], let secret = login["AWS_SECRET_ACCESS_KEY"] else { continue }
            return S3Keys(id: id, secret: secret, token: login["AWS_SESSION_TOKEN"])
        }
        let now = SystemClock.monotonicTime
        if let temporary, now - temporary.fetchedAt < Self.renewalMilliseconds { return temporary.keys }
        do {
            let keys = try fetch(profile)
            temporary = (keys, now)
            return keys
        } catch {
            // Keep using the former keys: they stay valid for a while, and the store refuses them once they expire.
            guard let former = temporary?.keys else { throw error }
            temporary = (former, now - Self.renewalMilliseconds + 10_000)
            return former
        }
    }

    private func fetch(_ profile: [String: String]) throws -> S3Keys {
        if let path = environment["AWS_WEB_IDENTITY_TOKEN_FILE"], let role = environment["AWS_ROLE_ARN"] {
            let form = [
                "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
                "RoleSessionName": environment["AWS_ROLE_SESSION_NAME"] ?? "a2",
                "WebIdentityToken": try token(in: path),
            ]
            let response = try ask(
                "POST", endpoint(of: "STS") ?? "https://sts.\(region).amazonaws.com/",
                headers: ["Content-Type: application/x-www-form-urlencoded"],
                body: Array(HTTPClient.encoded(form).utf8),
                isLocal: false)
            return try Self.keys(tokenName: "SessionToken") { response.texts(of: $0).first }
        }
        let relative = environment["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"].map { "http://169.254.170.2" + $0 }
        if let url = relative ?? environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"] {
            let proof =
                try environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"].map(token)
                ?? environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
            return try keys(at: url, headers: proof.map { ["Authorization: " + $0] } ?? [])
        }
        let disabled = environment["AWS_EC2_METADATA_DISABLED"]?.lowercased()
        let service = environment["AWS_EC2_METADATA_SERVICE_ENDPOINT"]
        guard disabled != "true",
            disabled == "false" || service != nil || profile["CREDENTIAL_SOURCE"] == "Ec2InstanceMetadata"
        else {
            throw BackupFailure.refused(
                "no login for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, write \(credentialsPath), or configure "
                    + "a role as a2-backup(1) describes")
        }
        let base = (service ?? "http://169.254.169.254") + (service?.hasSuffix("/") == true ? "latest/" : "/latest/")
        let session = try ask(
            "PUT", base + "api/token", headers: ["X-aws-ec2-metadata-token-ttl-seconds: 60"], body: [])
        let headers = ["X-aws-ec2-metadata-token: " + session.firstLine]
        let roles = base + "meta-data/iam/security-credentials/"
        return try keys(at: roles + ask("GET", roles, headers: headers).firstLine, headers: headers)
    }

    private func keys(at url: String, headers: [String]) throws -> S3Keys {
        let text = try ask("GET", url, headers: headers).text
        let json = try? JSONReader.read(text)
        return try Self.keys(tokenName: "Token") { json?[$0]?.string }
    }

    private static func keys(tokenName: String, field: (String) -> String?) throws -> S3Keys {
        guard let id = field("AccessKeyId"), let secret = field("SecretAccessKey"), let token = field(tokenName),
            !token.contains(where: \.isNewline)
        else { throw BackupFailure.unavailable("the service for the role has answered without keys") }
        return S3Keys(id: id, secret: secret, token: token)
    }

    private func ask(_ method: String, _ url: String, headers: [String], body: [UInt8]? = nil, isLocal: Bool = true)
        throws -> HTTPClient.Response
    {
        let response = http.send(method, url, headers: headers, body: body, bypassesProxy: isLocal)
        guard response.status == 200 else {
            throw BackupFailure.unavailable("no keys for the role from \(url): \(response.failure)")
        }
        return response
    }

    /// The file is read each time, because the platform replaces it.
    private func token(in path: String) throws -> String {
        do { return try Files.firstLine(of: path) } catch {
            throw BackupFailure.refused("no token for the role: \(error)")
        }
    }

    private var credentialsPath: String {
        environment["AWS_SHARED_CREDENTIALS_FILE"] ?? (environment["HOME"] ?? "") + "/.aws/credentials"
    }

    /// The settings of the selected profile in the credentials file, by their names in upper case.
    private var profile: [String: String] {
        let text = String(decoding: (try? Files.read(credentialsPath)) ?? [], as: UTF8.self)
        let lines = text.split(whereSeparator: \.isNewline).map { $0.filter { !$0.isWhitespace } }
        let section = lines.drop { $0 != "[\(environment["AWS_PROFILE"] ?? "default")]" }.dropFirst()
        let pairs = section.prefix { !$0.hasPrefix("[") }.map { $0.split(separator: "=", maxSplits: 1) }
        return Dictionary(pairs.filter { $0.count == 2 }.map { ($0[0].uppercased(), String($0[1])) }) { $1 }
    }
}
