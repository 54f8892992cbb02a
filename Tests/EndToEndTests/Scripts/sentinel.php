<?php
// For each line of input, increments a counter through the Sentinel ports in $argv and prints the port of the node.
require "Predis/Autoloader.php";
Predis\Autoloader::register();

$sentinels = array_map(fn($port) => "tcp://127.0.0.1:$port?timeout=1&read_write_timeout=1", array_slice($argv, 1));
$options = ["replication" => "sentinel", "service" => "mymaster", "parameters" => ["read_write_timeout" => 1]];
$client = new Predis\Client($sentinels, $options);
while (fgets(STDIN)) {
    try {
        $client->incr("php");
        echo $client->info("server")["Server"]["tcp_port"], "\n";
    } catch (Predis\PredisException $error) {
        // Predis forgets a Sentinel that has failed once.
        $client = new Predis\Client($sentinels, $options);
        echo get_class($error), "\n";
    }
}
