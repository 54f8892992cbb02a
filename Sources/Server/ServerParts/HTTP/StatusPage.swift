/// The status page of the cluster: one static, read-only file that holds no data itself. Its script queries /v1/status.
import A2Base

enum StatusPage {
    static let response = HTTPResponse(type: "text/html; charset=utf-8", html.utf8)

    static let policyField =
        "Content-Security-Policy: default-src 'none'; connect-src 'self'; img-src data:; frame-ancestors 'none'; form-action 'none'; "
        + "script-src '\(hash(script))'; style-src '\(hash(style))'\r\n"

    private static func hash(_ text: String) -> String {
        "sha256-" + text.withBytes(SHA256.digest).withView(Base64.encoded)
    }

    private static let html = """
        <!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
        <title>a2</title><link rel="icon" href="data:,"><style>\(style)</style>
        <h1 id="title">a2</h1><div id="verdict" role="status"></div>
        <form id="login" hidden><label>Password, or user:password <input id="token" type="password"></label></form>
        <main id="main" hidden><h2>Nodes</h2><table id="nodes"></table>
        <section id="strong"><h2>Strong keyspaces</h2><table id="keyspaces"></table></section>
        <h2 id="own"></h2><dl id="facts"></dl><div id="charts"></div><table id="peers"></table></main>
        <script>\(script)</script></html>
        """

    private static let style = """
        :root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif; font-variant-numeric: tabular-nums }
        body { max-width: 70rem; margin: 2rem auto; padding: 0 1rem }
        #verdict p { margin: .4rem 0; padding: .6rem 1rem; border-radius: .4rem; overflow-wrap: anywhere }
        #verdict small { display: block; font-size: inherit; opacity: .75 }
        .healthy { background: #2a43 } .critical { background: #e434 } .warning { background: #ea24 } .notice { background: #8882 }
        h2 { font-size: 1.1rem; margin: 2rem 0 .3rem } main { overflow-x: auto }
        dl { display: flex; flex-wrap: wrap; gap: 1rem 3rem }
        dt, th { opacity: .7; font-weight: 400 } dd { margin: 0; font-size: 1.4rem }
        #charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(15rem, 1fr)); gap: 1rem 2rem; margin: 2rem 0 }
        figure { margin: 0 } figcaption, small { opacity: .7 } footer { display: flex; justify-content: space-between }
        svg { width: 100%; height: 4rem; border: solid #8886; border-width: 0 0 1px 1px } path { fill: #38c }
        td:not(:last-child) { white-space: nowrap }
        table { width: 100%; border-collapse: collapse } th, td { text-align: left; padding: .5rem; border-bottom: 1px solid #8884 }
        """

    private static let script = #"""
        const find = id => document.getElementById(id);
        const make = (tag, ...children) => { const made = document.createElement(tag); made.append(...children); return made };
        const time = ms => ms == null ? "–" : ms < 2000 ? ms + " ms" : ms < 120e3 ? Math.round(ms / 1000) + " s" : Math.round(ms / 60e3) + " min";
        const size = n => n > 1e15 ? "unknown" : n < 1024 ? n + " B" : n < 2 ** 20 ? (n / 1024).toFixed(1) + " KB" : n < 2 ** 30 ? (n / 2 ** 20).toFixed(1) + " MB" : (n / 2 ** 30).toFixed(1) + " GB";
        const named = flat => Object.fromEntries(flat.flatMap((name, at) => at % 2 ? [] : [[name, flat[at + 1]]]));
        const styled = (className, element) => Object.assign(element, { className });
        const say = text => { find("main").hidden = true; find("verdict").replaceChildren(styled("critical", make("p", text))) };
        let token = "";
        find("login").onsubmit = event => { event.preventDefault(); token = find("token").value };

        // A column for each property of the rows, except `severity`. Columns without any value are left out.
        function table(id, rows) {
            const titles = Object.keys(rows[0] ?? {}).filter(title => title != "severity" && rows.some(row => (row[title] ?? "") !== ""));
            find(id).replaceChildren(make("tr", ...titles.map(title => make("th", title))),
                ...rows.map(row => styled(row.severity ?? "", make("tr", ...titles.map(title => make("td", row[title] ?? "–"))))));
        }

        function showCluster(info, peers, health) {
            const findings = health.findings.map(named), nodes = health.nodes.map(named);
            const age = finding => time(Math.max(Math.round(info.server_time_usec / 1000 - finding["since-ms"]), 0));
            const summary = finding => [make("b", finding.code), ` on ${finding.nodes.join(", ")} for ${age(finding)}: ${finding.evidence}`,
                finding.key === null ? "" : ": " + JSON.stringify(finding.key)];
            const incidents = [];
            for (const finding of findings) finding.cause ? incidents.at(-1).push(finding) : incidents.push([finding]);
            const worst = all => ["critical", "warning", "notice"].find(severity => all.some(finding => finding.severity == severity));
            find("verdict").replaceChildren(...health.healthy ? [styled("healthy", make("p", make("b", "The cluster is healthy.")))] : [],
                ...incidents.map(all => styled(worst(all), make("p", ...summary(all[0]),
                    ...all.slice(1).map(effect => make("small", "– ", ...summary(effect))), make("small", "Next: " + all[0].next)))));
            const members = nodes.concat(peers.filter(peer => !nodes.some(node => node.name == peer.name)));
            const megabytes = count => count == null ? null : count < 1 ? "< 1 MB" : count < 1e4 ? count + " MB" : size(count * 2 ** 20);
            table("nodes", members.sort((one, other) => one.name.localeCompare(other.name, "en", { numeric: true })).map(node => {
                const figures = named(node.figures ?? []), p99 = figures["p99-us"], limit = figures["maxmemory-mb"];
                const own = findings.filter(finding => finding.shared ? finding.subject == node.name : finding.nodes.includes(node.name));
                return {
                    severity: own[0]?.severity, "Node": node.name, "Region": node.region, "Commands/s": figures["commands-per-second"],
                    "Errors/s": figures["errors-per-second"], "p99": p99 < 1000 ? p99 + " µs" : p99 && time(Math.round(p99 / 1000)),
                    "Lag": time(figures["lag-ms"]), "Clients": figures.clients,
                    "Memory": limit ? `${megabytes(figures["memory-mb"])} of ${megabytes(limit)}` : megabytes(figures["memory-mb"]),
                    "Free disk": megabytes(figures["disk-free-mb"]), "Partitions": figures.partitions,
                    "Findings": [...new Set(own.map(finding => finding.code))].join(", ") || (node.figures ? "none" : "no report"),
                };
            }));
            const keyspaces = Object.keys(info).filter(name => /^keyspace\d/.test(name)).map(name => named(info[name].split(/[,=]/)));
            const nameOf = id => id == info.a2_node_id ? info.a2_name : peers.find(peer => peer.id == id)?.name ?? "none";
            find("strong").hidden = !keyspaces.length;
            table("keyspaces", keyspaces.map(keyspace => ({
                "Keyspace": keyspace.name, "Owner": nameOf(keyspace.owner), "Keys": keyspace.keys,
                "Voters up": `${keyspace.voters_up} of ${keyspace.voters}`, "Nodes that it can lose": Math.max(keyspace.spare_nodes, 0),
            })));
        }

        // Up to an hour, and at least two minutes: a bar for each sample of ten seconds, the latest at the right.
        function chart(title, text, samples, figure) {
            const values = samples.map(figure), peak = Math.max(...values), space = "http://www.w3.org/2000/svg";
            const svg = document.createElementNS(space, "svg"), path = document.createElementNS(space, "path");
            const width = Math.max(values.length, 12);
            svg.setAttribute("viewBox", `0 0 ${width} 100`); svg.setAttribute("preserveAspectRatio", "none");
            path.setAttribute("d", values.map((value, at) => `M${width - values.length + at} 100v${-100 * value / (peak || 1)}h1V100z`).join(""));
            svg.append(path);
            return make("figure", make("figcaption", title),
                make("small", text(Math.round(peak))), svg, make("footer", make("small", `0, ${Math.round(width / 6)} min ago`), make("small", "now")));
        }

        function showNode(info, peers, samples) {
            document.title = find("title").textContent = "Cluster " + info.a2_cluster;
            find("own").textContent = "This node: " + info.a2_name;
            find("charts").replaceChildren(...samples.length ? [
                chart("Commands/s", String, samples, sample => sample.commands * 1000 / sample["length-ms"]),
                chart("Replication lag", time, samples, sample => Math.max(0, ...Object.values(named(sample["behind-ms"])))),
                chart("Memory", size, samples, sample => sample["used-bytes"]), chart("Clients", String, samples, sample => sample.clients),
            ] : []);
            const keys = Object.keys(info).filter(name => /^db\d/.test(name)).reduce((sum, name) => sum + parseInt(info[name].slice(5)), 0);
            const facts = {
                "Keys": keys.toLocaleString(), "Commands per second": info.instantaneous_ops_per_sec, "Clients": info.connected_clients,
                "Memory": size(+info.used_memory), "Merge metadata kept for": time(+info.a2_stable_ms),
                "Digests": `${info.a2_digest_rounds} compared, ${info.a2_keys_diverged} keys differed`,
                ...info.a2_disk_free_bytes && { "Free disk space": size(+info.a2_disk_free_bytes) },
            };
            find("facts").replaceChildren(...Object.entries(facts).map(([name, value]) => make("div", make("dt", name), make("dd", value))));
            table("peers", peers.map(peer => ({
                "Peer": peer.name, "Outgoing link": peer.outgoing, "Incoming link": peer.incoming, "Lag": time(peer["lag-ms"]),
                "Round trip": time(peer["rtt-ms"]), "Unacknowledged writes": size(peer["pending-bytes"]), "Keys resynced": peer["keys-repaired"],
            })));
        }

        async function ask() {
            try {
                const headers = token ? { Authorization: "Bearer " + token } : {};
                const response = await fetch("v1/status", { headers, signal: AbortSignal.timeout(5000) });
                const answers = [await response.json()].flat(), refused = answers.find(answer => answer.error);
                find("login").hidden = !refused;
                if (refused) { token = ""; return say(response.status == 401 ? "Enter the password for this node." : refused.error) }
                const [text, members, samples, health] = answers.map(answer => answer.result);
                const info = Object.fromEntries(text.split("\r\n").map(line => line.split(/:(.*)/)));
                const peers = members.map(named).filter(peer => ["member", "joining"].includes(peer.membership));
                showCluster(info, peers, named(health));
                showNode(info, peers, samples.map(named));
                find("main").hidden = false;
            } catch { say("The node is unreachable.") } finally { setTimeout(ask, 1000) }
        }
        ask();
        """#
}
