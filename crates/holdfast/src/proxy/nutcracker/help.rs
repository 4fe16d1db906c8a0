//! The version, usage and stats descriptions of `nutcracker`.

/// Begins as nutcracker's version line does, because tools parse it.
pub(super) const VERSION: &str = "This is nutcracker-0.5.0, emulated by Holdfast";

pub(super) const USAGE: &str = "\
Usage: nutcracker [-hVtdD] [-c FILE] [-v LEVEL] [-o FILE] [-p FILE]
                  [-s PORT] [-a ADDRESS] [-i MILLISECONDS] [-m BYTES]

  -h, --help              print this text
  -V, --version           print the version
  -t, --test-conf         check the configuration file and exit
  -d, --daemonize         run in the background
  -D, --describe-stats    describe the stats fields
  -c, --conf-file=FILE    configuration file (default: /etc/nutcracker/nutcracker.yml)
  -v, --verbose=LEVEL     log level, 0 to 11 (default: 5)
  -o, --output=FILE       log file (default: standard error)
  -p, --pid-file=FILE     pid file (default: none)
  -s, --stats-port=PORT   stats port (default: 22222)
  -a, --stats-addr=ADDRESS  stats address (default: 0.0.0.0)
  -i, --stats-interval=MILLISECONDS, -m, --mbuf-size=BYTES
                          accepted and ignored; stats are always current
";

pub(super) const STATS: &str = "\
pool stats:
  client_eof          clients that closed their connection
  client_err          client connections that failed
  client_connections  clients that are connected
  server_ejects       times that a server was ejected
  forward_error       requests that could not be forwarded
  fragments           fragments created from multi-key requests

server stats:
  server_eof          connections that the server closed
  server_err          connections that failed
  server_timedout     connections closed after a server timeout
  server_connections  open connections
  server_ejected_at   when the server was last ejected, in microseconds since 1970
  requests            requests that were sent
  request_bytes       their size in bytes
  responses           replies received
  response_bytes      their size in bytes
  in_queue            requests that wait to be sent
  in_queue_bytes      their size in bytes
  out_queue           requests that wait for a reply
  out_queue_bytes     their size in bytes
";
