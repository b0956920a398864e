//! What becomes of frames that are sent to real sockets, joined and one by one.

use std::io::{ErrorKind, Read};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use volley::Volley;

/// Both ways of sending. Only the second exists everywhere.
fn ways() -> [Volley; 2] {
    [Volley::new(8), Volley::one_by_one()]
}

fn pairs(count: usize) -> (Vec<UnixStream>, Vec<UnixStream>) {
    (0..count)
        .map(|_| UnixStream::pair().expect("the machine has sockets"))
        .unzip()
}

#[test]
fn a_frame_reaches_every_socket_once_however_many_there_are() {
    for mut volley in ways() {
        let mut taken = Vec::new();
        for count in [0, 1, 7, 8, 9, 40] {
            let (ours, theirs) = pairs(count);
            volley.send(b"frame", ours.iter().map(AsFd::as_fd), &mut taken);
            assert_eq!(taken.len(), count);
            assert!(taken.iter().all(|taken| matches!(taken, Ok(5))));
            drop(ours);
            for mut socket in theirs {
                let mut heard = String::new();
                socket.read_to_string(&mut heard).unwrap();
                assert_eq!(heard, "frame");
            }
        }
    }
}

#[test]
fn a_socket_without_room_and_one_that_is_gone_are_told_and_delay_nobody() {
    let frame = vec![b'.'; 1 << 20];
    for mut volley in ways() {
        // Unix sockets that block must not be waited for either.
        let (ours, mut theirs) = pairs(3);
        #[cfg(not(target_os = "linux"))]
        for socket in &ours {
            socket.set_nonblocking(true).unwrap();
        }
        theirs.remove(1);
        let mut taken = Vec::new();
        volley.send(&frame, ours.iter().map(AsFd::as_fd), &mut taken);
        for place in [0, 2] {
            assert!(matches!(taken[place], Ok(len) if (1..frame.len()).contains(&len)));
        }
        let gone = taken[1].as_ref().unwrap_err();
        assert_eq!(gone.kind(), ErrorKind::BrokenPipe);
        volley.send(&frame, ours.iter().map(AsFd::as_fd), &mut taken);
        let full = taken[0].as_ref().unwrap_err();
        assert_eq!(full.kind(), ErrorKind::WouldBlock);
    }
}
