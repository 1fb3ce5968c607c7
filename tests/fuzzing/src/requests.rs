//! Fuzzes requests: names cannot inject arguments or commands, and no input crashes the embedded broker's parser.

use bytes::BytesMut;
use cursus_wire::command::{Auth, CommitOffset, Escaped, Subscribe};
use cursus_wire::compression::Compression;
use cursus_wire::name::Secret;
use cursus_wire::{Command, Group, MAX_BODY, Member, Principal, Request, Topic, frame};

/// Treats the bytes as names, a command, fragmented frames and a compressed body.
pub fn requests(bytes: &[u8]) {
    crate::binary::request(bytes);
    names(&String::from_utf8_lossy(bytes));
    if let Ok(command) = std::str::from_utf8(bytes).map_err(drop).and_then(|text| Command::parse(text).map_err(drop)) {
        assert_eq!(Command::parse(&command.text()).as_ref(), Ok(&command), "{:?}", command.text());
    }
    if let Some((choice, bytes)) = bytes.split_first() {
        frames(bytes, usize::from(*choice).max(1));
        compressed(bytes, Compression::ALL[usize::from(*choice) % Compression::ALL.len()]);
    }
}

fn names(text: &str) {
    let mut parts = text.splitn(4, '\u{1}');
    let mut next = || parts.next().unwrap_or("x");
    let (topic, group, member, other) = (next(), next(), next(), next());
    if let (Ok(topic), Ok(group), Ok(member)) = (Topic::new(topic), Group::new(group), Member::new(member)) {
        let (group_of, member_of) = (group.clone(), member.clone());
        let generation = Some(1);
        same(CommitOffset {
            topic: topic.clone(),
            partition: 0,
            group: group_of,
            offset: 1,
            member: member_of,
            generation,
        });
        let pattern = Some(Escaped(other.to_owned()));
        same(Subscribe { group, member, epoch: 0, heartbeat: 1, topics: Some(vec![topic]), pattern, owned: None });
    }
    if let (Ok(principal), Ok(token)) = (Principal::new(topic), Secret::new("token", other)) {
        same(Auth { principal, token });
    }
}

/// Checks that a request decodes to exactly the same command.
fn same(request: impl Request) {
    let frame = request.frame().expect("names are short");
    let (_, text) = frame::open_envelope(&frame[frame::HEADER..]).expect("a command");
    assert!(!text.contains(['\n', '\r', '\0']), "{text:?}");
    let command: Command = request.into();
    assert_eq!(Command::parse(text).as_ref(), Ok(&command), "{text:?}");
}

fn frames(bytes: &[u8], size: usize) {
    let whole = taken(std::iter::once(bytes));
    assert_eq!(taken(bytes.chunks(size)), whole, "decoding depends on the chunk size");
    for body in whole {
        let _ = frame::open_envelope(&body);
    }
}

fn taken<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> Vec<bytes::Bytes> {
    let (mut buffer, mut bodies) = (BytesMut::new(), Vec::new());
    for piece in pieces {
        buffer.extend_from_slice(piece);
        loop {
            match frame::take(&mut buffer) {
                Ok(Some(body)) => bodies.push(body),
                Ok(None) => break,
                Err(_) => return bodies,
            }
        }
    }
    bodies
}

fn compressed(bytes: &[u8], how: Compression) {
    if let Ok(body) = how.decompress(bytes) {
        assert!(body.len() <= MAX_BODY);
    }
    assert_eq!(how.decompress(&how.compress(bytes).expect("short")).expect("what was compressed"), bytes);
}
