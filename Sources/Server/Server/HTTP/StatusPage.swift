/// The status page: one static, read-only file that holds no data itself. Its script queries /v1/status.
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
        <dl id="facts"></dl><div id="charts"></div>
        <table><thead><tr><th>Peer<th>Region<th>Outgoing link<th>Incoming link<th>Replication lag<th>Round trip
        <th>Unacknowledged writes<th>Keys resynced<th></thead><tbody id="peers"></tbody></table>
        <script>\(script)</script></html>
        """

    private static let style = """
        :root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif; font-variant-numeric: tabular-nums }
        body { max-width: 70rem; margin: 2rem auto; padding: 0 1rem }
        #verdict { padding: .7rem 1rem; border-radius: .4rem; background: #2a43; font-weight: 600 }
        #verdict.bad, tr.bad { background: #e433 }
        dl { display: flex; flex-wrap: wrap; gap: 1rem 3rem; margin: 2rem 0 }
        dt, th { opacity: .7; font-weight: 400 } dd { margin: 0; font-size: 1.4rem }
        #verdict p { margin: .2rem 0 }
        #charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(15rem, 1fr)); gap: 1rem 2rem; margin: 2rem 0 }
        figure { margin: 0 } figcaption { opacity: .7 }
        svg { width: 100%; height: 4rem; border-bottom: 1px solid #8886 } path { fill: #38c }
        td:not(:last-child) { white-space: nowrap }
        table { width: 100%; border-collapse: collapse } th, td { text-align: left; padding: .5rem; border-bottom: 1px solid #8884 }
        """

    private static let script = #"""
        const find = id => document.getElementById(id);
        const make = (tag, ...children) => { const made = document.createElement(tag); made.append(...children); return made };
        const time = ms => ms === null ? "–" : ms < 2000 ? ms + " ms" : Math.round(ms / 1000) + " s";
        const size = n => n > 1e15 ? "unknown" : n < 1e4 ? n + " B" : n < 1e7 ? Math.round(n / 1024) + " KB" : n < 1e10 ? Math.round(n / 2 ** 20) + " MB" : Math.round(n / 2 ** 30) + " GB";
        const named = flat => Object.fromEntries(flat.flatMap((name, at) => at % 2 ? [] : [[name, flat[at + 1]]]));
        const isWell = peer => peer.outgoing == "up" && peer.incoming == "up" && peer.health == "alive";
        const say = (texts, isBad) => { find("verdict").replaceChildren(...[texts].flat().map(text => make("p", text))); find("verdict").className = isBad ? "bad" : "" };
        let token = "";
        find("login").onsubmit = event => { event.preventDefault(); token = find("token").value };

        // Each problem with its cause and the next step, as in a2 top.
        function problems(info, peers) {
            const found = info.a2_write_gate ? ["This node rejects writes: " + info.a2_write_gate] : [];
            for (const peer of peers) {
                const since = peer["silent-ms"] === null ? "" : " for " + time(peer["silent-ms"]);
                if (peer.incoming == "syncing") found.push(`This node is catching up with ${peer.name}.`);
                else if (!isWell(peer)) found.push(`No link with ${peer.name}${since}: ${peer.reason ?? "check that node and the network"}.`);
                else if (peer["lag-ms"] >= 1000) found.push(`This node is ${time(peer["lag-ms"])} behind ${peer.name}; check its load and the network.`);
            }
            if (info.a2_disk_slow == "1") found.push("Writes are waiting for a slow disk; check its load and the kernel log.");
            if (info.a2_disk_low == "1") found.push(`Only ${size(+info.a2_disk_free_bytes)} of the disk is free; free some space or enlarge it.`);
            if (info.maxmemory > 0 && info.maxmemory_policy == "noeviction" && info.used_memory > 0.9 * info.maxmemory) {
                found.push(`${size(+info.used_memory)} of ${size(+info.maxmemory)} is used; raise maxmemory or delete keys.`);
            }
            return found.concat(info.a2_eviction_warning || []);
        }

        // The last hour: a bar for each sample of ten seconds, the latest at the right.
        function chart(title, text, samples, figure) {
            const values = samples.map(figure), peak = Math.max(...values), space = "http://www.w3.org/2000/svg";
            const svg = document.createElementNS(space, "svg"), path = document.createElementNS(space, "path");
            svg.setAttribute("viewBox", "0 0 360 100"); svg.setAttribute("preserveAspectRatio", "none");
            path.setAttribute("d", values.map((value, at) => `M${360 - values.length + at} 100v${-100 * value / (peak || 1)}h1V100z`).join(""));
            svg.append(path);
            return make("figure", make("figcaption", `${title}, last hour; peak ${text(Math.round(peak))}`), svg);
        }

        function show(info, peers, samples) {
            document.title = find("title").textContent = [info.a2_name, info.a2_region, info.a2_cluster].filter(Boolean).join(" · ");
            const troubles = problems(info, peers);
            say(troubles.length ? troubles : peers.length ? "Replicating with all peers." : "Running without peers.", troubles.length);
            find("charts").replaceChildren(...samples.length ? [
                chart("Commands/s", String, samples, sample => sample.commands * 1000 / sample["length-ms"]),
                chart("Replication lag", time, samples, sample => Math.max(0, ...Object.values(named(sample["behind-ms"])))),
                chart("Memory", size, samples, sample => sample["used-bytes"]), chart("Clients", String, samples, sample => sample.clients),
            ] : []);
            const keys = Object.keys(info).filter(name => /^db\d/.test(name)).reduce((sum, name) => sum + parseInt(info[name].slice(5)), 0);
            const facts = {
                "Keys": keys.toLocaleString(), "Commands per second": info.instantaneous_ops_per_sec, "Clients": info.connected_clients,
                "Memory": size(+info.used_memory), "Cluster-wide lag": time(+info.a2_stable_ms),
                "Digests": `${info.a2_digest_rounds} compared, ${info.a2_keys_diverged} keys differed`,
                ...info.a2_disk_free_bytes && { "Free disk space": size(+info.a2_disk_free_bytes) },
            };
            find("facts").replaceChildren(...Object.entries(facts).map(([name, value]) => make("div", make("dt", name), make("dd", value))));
            find("peers").replaceChildren(...peers.map(peer => {
                const cells = [peer.name, peer.region, peer.outgoing, peer.incoming, time(peer["lag-ms"]), time(peer["rtt-ms"]),
                    size(peer["pending-bytes"]), peer["keys-repaired"], peer.reason ?? ""];
                return Object.assign(make("tr", ...cells.map(cell => make("td", cell))), { className: isWell(peer) ? "" : "bad" });
            }));
        }

        async function ask() {
            try {
                const headers = token ? { Authorization: "Bearer " + token } : {};
                const response = await fetch("v1/status", { headers, signal: AbortSignal.timeout(5000) });
                const answers = [await response.json()].flat(), refused = answers.slice(0, 2).find(answer => answer.error);
                find("login").hidden = !refused;
                if (refused) { token = ""; return say(response.status == 401 ? "Enter the password for this node." : refused.error, true) }
                const peers = answers[1].result.map(named);
                show(Object.fromEntries(answers[0].result.split("\r\n").map(line => line.split(/:(.*)/))),
                    peers.filter(peer => !["left", "expelled"].includes(peer.membership)), (answers[2].result ?? []).map(named));
            } catch { say("The node is unreachable.", true) } finally { setTimeout(ask, 1000) }
        }
        ask();
        """#
}
