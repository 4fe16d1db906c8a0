<?php
// What clients.rs says, with predis. A subscription ends with its connection, and needs a client of
// one server: the program asks for the primary, or for the next node, and subscribes again.

require "Predis/autoload.php";

[, $role, $mode, $key] = $argv;
$ports = array_slice($argv, 4);

function connect()
{
    global $mode, $ports;
    // Its own limit for Sentinels is a tenth of a second, and it gives up those that are slower.
    $places = array_map(fn ($port) => "tcp://127.0.0.1:$port?timeout=5", $ports);
    $options = $mode === "sentinel"
        ? ["replication" => "sentinel", "service" => "mymaster"]
        : ["cluster" => "redis"];
    return new Predis\Client($places, $options);
}

function say(...$words)
{
    echo implode(" ", $words), "\n";
}

/** Asks until it is done; who has failed connects anew. */
function until_done($ask)
{
    static $client = null;
    while (true) {
        try {
            $client ??= connect();
            return $ask($client);
        } catch (Predis\PredisException $error) {
            say("error", get_class($error), strtok($error->getMessage(), "\n"));
            $client = null;
            usleep(50_000);
        }
    }
}

function push()
{
    global $key;
    until_done(fn ($client) => $client->setex("{$key}session", 600, "who"));
    for ($number = 1;; $number++) {
        until_done(fn ($client) => $client->lpush("{$key}jobs", [$number]));
        say("pushed", $number);
        until_done(fn ($client) => publish($client, "{$key}news", $number));
        $left = until_done(fn ($client) => $client->pttl("{$key}session"));
        say("ends", (int) (microtime(true) * 1000) + $left);
        usleep(20_000);
    }
}

/** A cluster's client sends no PUBLISH, since it has no key. */
function publish($client, $channel, $message)
{
    global $mode, $key;
    if ($mode === "sentinel") {
        return $client->publish($channel, $message);
    }
    $slot = $client->getConnection()->getClusterStrategy()->getSlotByKey($key);
    $node = $client->getConnection()->getConnectionBySlot($slot);
    return $node->executeCommand($client->createCommand("publish", [$channel, $message]));
}

function pop()
{
    global $key;
    while (true) {
        $job = until_done(fn ($client) => $client->brpop(["{$key}jobs"], 2));
        if ($job !== null) {
            say("popped", $job[1]);
        }
    }
}

function hear()
{
    $turn = 0;
    until_done(function ($client) use (&$turn) {
        global $mode, $key, $ports;
        $port = $ports[$turn++ % count($ports)];
        $one = $mode === "sentinel"
            ? $client->getClientFor("master")
            : new Predis\Client("tcp://127.0.0.1:$port?timeout=5");
        $loop = $one->pubSubLoop(["subscribe" => "{$key}news"]);
        say("subscribed");
        foreach ($loop as $message) {
            if ($message->kind === "message") {
                say("heard", $message->payload);
            }
        }
    });
}

$role();
