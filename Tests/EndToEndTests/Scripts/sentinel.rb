# For each line of input, increments a counter through the Sentinel ports in ARGV and prints the port of the node.
require "redis"

sentinels = ARGV.map { |port| { host: "127.0.0.1", port: port.to_i } }
client = Redis.new(url: "redis://mymaster", sentinels: sentinels, role: :master, timeout: 1)
$stdout.sync = true
$stdin.each_line do
  client.incr("ruby")
  puts client.info("server")["tcp_port"]
rescue Redis::BaseConnectionError => error
  puts error.class
end
