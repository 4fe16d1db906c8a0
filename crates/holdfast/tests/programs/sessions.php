<?php
// A site of PHP that keeps its sessions in Redis, each under a lock, and counts in them:
// php_sessions.py serves it and visits it.

$port = getenv('REDIS_PORT');
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:$port?timeout=2&read_timeout=2&prefix=session:");
ini_set('redis.session.locking_enabled', '1');
// How long a lock is valid at most, in seconds, and how often one is asked for, in microseconds.
ini_set('redis.session.lock_expire', '5');
ini_set('redis.session.lock_wait_time', '2000');
ini_set('redis.session.lock_retries', '2000');

// A session that cannot be read or written is a failure of this request.
set_error_handler(function ($level, $message) {
    http_response_code(503);
    exit($message);
});
session_start();
$count = ($_SESSION['count'] ?? 0) + 1;
// Others come meanwhile.
usleep(1000);
$_SESSION['count'] = $count;
session_write_close();
echo $count;
