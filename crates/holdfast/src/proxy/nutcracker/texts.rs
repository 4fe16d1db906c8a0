//! What nutcracker says of itself.

/// Who this is: tools look for the version of nutcracker that they know.
pub(super) const VERSION: &str = "This is nutcracker-0.5.0, as Holdfast plays it";

pub(super) const USAGE: &str = "\
Usage: nutcracker [-hVtdD] [-c FILE] [-v LEVEL] [-o FILE] [-p FILE]
                  [-s PORT] [-a ADDRESS] [-i MILLISECONDS] [-m BYTES]

  -h, --help              print this text
  -V, --version           print the version
  -t, --test-conf         say whether the file of settings is right
  -d, --daemonize         run in the background
  -D, --describe-stats    print what the stats mean
  -c, --conf-file=FILE    the settings (/etc/nutcracker/nutcracker.yml)
  -v, --verbose=LEVEL     how much to log: from 0 to 11 (5)
  -o, --output=FILE       where to log (standard error)
  -p, --pid-file=FILE     where to put the process's number (nowhere)
  -s, --stats-port=PORT   where to tell the stats (22222)
  -a, --stats-addr=ADDRESS  at which address (0.0.0.0)
  -i, --stats-interval=MILLISECONDS, -m, --mbuf-size=BYTES
                          taken, and without effect: stats are always those of the moment
";

pub(super) const STATS: &str = "\
pool stats:
  client_eof          clients that closed their connection
  client_err          clients' connections that broke
  client_connections  clients that are connected
  server_ejects       how often a server was left out
  forward_error       requests that could not be passed on
  fragments           parts of requests for keys of several servers

server stats:
  server_eof          connections that the server closed
  server_err          connections that broke
  server_timedout     connections that ended since the server took too long
  server_connections  connections that stand
  server_ejected_at   when the server was last left out, in microseconds since 1970
  requests            requests that were sent
  request_bytes       their bytes
  responses           replies that came
  response_bytes      their bytes
  in_queue            requests that wait to be sent
  in_queue_bytes      their bytes
  out_queue           requests that wait for a reply
  out_queue_bytes     their bytes
";
