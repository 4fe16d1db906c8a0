//! Tests of two multiplexers that exchange their frames in memory.

use super::*;
use machine::Rng;

/// Two ends with the logical connections 0 to `count - 1`, whose `ConnId` is the same number.
fn connected(count: u32) -> [Multiplexer; 2] {
    let [mut proxy, mut server] = [(); 2].map(|()| Multiplexer::new(ConnId(0), b""));
    for id in 1..count {
        assert_eq!(proxy.request(), Some(id));
        assert_eq!(transfer(&mut proxy, &mut server, usize::MAX), [Change::Requested(id)]);
        server.accept(id, ConnId(id));
        assert_eq!(transfer(&mut server, &mut proxy, usize::MAX), [Change::Accepted(id)]);
        proxy.add(id, ConnId(id));
    }
    [proxy, server]
}

/// Passes the frames among the first `max_len` bytes of the output to the other end.
fn transfer(from: &mut Multiplexer, to: &mut Multiplexer, max_len: usize) -> Vec<Change> {
    let sent = from.output.len().min(max_len);
    let (mut input, mut changes) = (&from.output[..sent], Vec::new());
    while let Some((id, frame)) = Frame::take(&mut input).expect("a frame") {
        changes.extend(to.receive(id, frame).expect("no violation"));
    }
    from.on_written(sent - input.len());
    changes
}

fn write(end: &mut Multiplexer, id: LogicalId, bytes: &[u8]) -> Result<usize, ErrorKind> {
    let (front, back) = bytes.split_at(bytes.len() / 3);
    end.write(id, &[front, back].map(IoSlice::new)).map_err(|error| error.kind())
}

fn read(end: &mut Multiplexer, id: LogicalId, max_len: usize) -> Result<Vec<u8>, ErrorKind> {
    let next = end.conns[&id].input.iter().take(max_len).copied().collect::<Vec<u8>>();
    let len = end.read(id, &mut vec![MaybeUninit::uninit(); max_len]);
    len.map(|len| next[..len].to_vec()).map_err(|error| error.kind())
}

/// As in the driver, a writer that was blocked continues only when it is reported again.
#[test]
fn all_bytes_arrive_in_order_although_one_connection_is_never_read() {
    let sent = Vec::from_iter((0..4 * WINDOW).map(|at| (at % 251) as u8));
    for seed in 1..=10 {
        let ([mut writer, mut reader], mut rng) = (connected(5), Rng::new(seed));
        let (mut written, mut is_blocked) = ([0; 5], [false; 5]);
        let mut received = <[Vec<u8>; 5]>::default();
        for _ in 0..5000 {
            let (at, len) = (rng.below(5) as usize, 1 + rng.below(100_000) as usize);
            let rest = &sent[written[at]..];
            match rng.below(3) {
                0 if !is_blocked[at] && !rest.is_empty() => {
                    match write(&mut writer, at as u32, &rest[..len.min(rest.len())]) {
                        Ok(len) => written[at] += len,
                        Err(error) => is_blocked[at] = error == ErrorKind::WouldBlock,
                    }
                }
                1 if at > 0 => {
                    received[at].extend(read(&mut reader, at as u32, len).unwrap_or_default());
                }
                _ => drop(transfer(&mut writer, &mut reader, len)),
            }
            for change in transfer(&mut reader, &mut writer, usize::MAX) {
                let Change::Writable(conn) = change else { panic!("{change:?}") };
                is_blocked[conn.0 as usize] = false;
            }
            while let Some(conn) = writer.next_with_room() {
                is_blocked[conn.0 as usize] = false;
            }
            assert!(writer.output.len() < FULL_OUTPUT + 1000);
        }
        assert_eq!(written[0], WINDOW, "seed {seed}");
        assert!(received[1..].iter().all(|bytes| *bytes == sent), "seed {seed}");
    }
}

#[test]
fn the_connections_of_a_full_tunnel_take_turns() {
    let ([mut writer, mut reader], bulk) = (connected(3), vec![0; WINDOW]);
    assert_eq!(write(&mut writer, 0, &bulk), Ok(FULL_OUTPUT));
    for id in [2, 1, 2] {
        assert_eq!(write(&mut writer, id, b"PING"), Err(ErrorKind::WouldBlock));
    }
    assert_eq!(writer.next_with_room(), None);
    transfer(&mut writer, &mut reader, usize::MAX);
    let order = [(); 3].map(|()| writer.next_with_room());
    assert_eq!(order, [Some(ConnId(2)), Some(ConnId(1)), None]);
}

#[test]
fn input_can_be_read_before_each_kind_of_end() {
    let [mut proxy, mut server] = connected(3);
    (0..3).for_each(|id| assert_eq!(write(&mut proxy, id, b"last"), Ok(4)));
    proxy.half_close(0);
    proxy.close(1);
    assert_eq!(write(&mut proxy, 0, b"more"), Err(ErrorKind::BrokenPipe));
    transfer(&mut proxy, &mut server, usize::MAX);
    let writes = [0, 1].map(|id| write(&mut server, id, b"reply"));
    assert_eq!(writes, [Ok(5), Err(ErrorKind::BrokenPipe)]);
    (0..2).for_each(|id| assert_eq!(read(&mut server, id, 9), Ok(b"last".to_vec())));
    assert_eq!(read(&mut server, 0, 9), Ok(Vec::new()));
    assert_eq!(server.on_lost().len(), 3);
    let reads = [1, 2, 2].map(|id| read(&mut server, id, 9));
    assert_eq!(reads, [Ok(Vec::new()), Ok(b"last".to_vec()), Err(ErrorKind::ConnectionReset)]);
}

#[test]
fn frames_that_cross_a_close_are_ignored() {
    let [mut proxy, mut server] = connected(2);
    assert_eq!(write(&mut server, 1, b"late"), Ok(4));
    proxy.close(1);
    assert_eq!(transfer(&mut server, &mut proxy, usize::MAX), []);
}

#[test]
fn a_peer_cannot_exceed_its_limits() {
    let data = Frame::Data(&[0; MAX_DATA_LEN]);
    let beyond_window = [(1, data); WINDOW / MAX_DATA_LEN + 1];
    for frames in [
        &beyond_window[..],
        &[(1, Frame::Credit(1))],
        &[(1, Frame::HalfClose), (1, data)],
        &[(1, Frame::Open)],
        &[(5, Frame::Open), (4, Frame::Open)],
        &[(2, data)],
    ] {
        let [_, mut server] = connected(2);
        let first_violation =
            frames.iter().position(|(id, frame)| server.receive(*id, *frame).is_err());
        assert_eq!(first_violation, Some(frames.len() - 1));
    }
    let [_, mut server] = connected(1);
    let mut refuse = |id| server.receive(id, Frame::Open).map(|_| server.close(id));
    assert!((1..MAX_OUTPUT as u32).any(|id| refuse(id).is_err()));
    assert!(server.output.len() <= MAX_OUTPUT);
}
