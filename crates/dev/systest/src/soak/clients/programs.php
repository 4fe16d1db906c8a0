<?php
// phpredis with default settings. programs.rs describes the output.

$client = null;
while (true) {
    try {
        if ($client === null) {
            $client = new Redis();
            $client->connect("127.0.0.1");
        }
        // It returns false for most error replies.
        $value = $client->incr("phpredis");
        echo $value === false ? "error {$client->getLastError()}\n" : "counted $value\n";
        usleep(5_000);
    } catch (RedisException $error) {
        echo "error {$error->getMessage()}\n";
        $client = null;
        usleep(100_000);
    }
}
