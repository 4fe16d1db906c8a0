//! A mirror copies the search indexes of Redis. No such server is available with its search
//! module, so Holdfast answers the requests that concern the module.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use testkit::{Program, Server, ServerOptions, TestDir, holdfast_command};

/// Sends each request of a client to one of two servers, and their replies back.
fn relay(mut client: TcpStream, ports: [u16; 2]) -> io::Result<()> {
    let mut servers = Vec::new();
    for port in ports {
        let server = TcpStream::connect(("127.0.0.1", port))?;
        let (mut replies, mut client) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut replies, &mut client));
        servers.push(server);
    }
    let mut buffer = [0; 4096];
    while let len @ 1.. = client.read(&mut buffer)? {
        let text = String::from_utf8_lossy(&buffer[..len]);
        let is_for_module = text.contains("\nFT.") || text.contains("\nmodules\r");
        servers[usize::from(is_for_module)].write_all(&buffer[..len])?;
    }
    Ok(())
}

#[test]
fn a_mirror_of_redis_has_its_indexes() {
    let (redis, module) = (ServerOptions::new(Program::Redis).start(), Server::start());
    redis.client().line("HSET book:1 year 5");
    module.client().ok("FT.CREATE books PREFIX 1 book: SCHEMA year NUMERIC");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (source, ports) = (listener.local_addr().expect("its address"), [redis.port, module.port]);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || relay(client, ports));
        }
    });
    let (target, dir) = (Server::with(&["--standby", "yes"]), TestDir::new());
    let addresses = [source.to_string(), format!("127.0.0.1:{}", target.port)];
    let mut command = holdfast_command(&["mirror", &addresses[0], &addresses[1], "--dir"]);
    command.arg(dir.file("spool"));
    let _mirror = dir.spawn(command);
    target.client().repeat_until("FT.SEARCH books * NOCONTENT", "[:1 book:1]");
}
