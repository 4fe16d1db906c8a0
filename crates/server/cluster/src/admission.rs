//! Which peers may use the cluster bus of a deployment (docs/internals/failover.md#admission).
//!
//! Both ends of a link prove that they know a password with which the servers log in to each
//! other's client ports. The bus thus has no secret of its own to distribute, save or rotate.
//!
//! The receiver may have only the hash of the password, and a backup has that hash too. So, as in
//! SCRAM, the proof is the password itself, masked so that only a holder of the hash can check it.

use crate::NodeId;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;
use machine::{Instant, Span};
use sha2::{Digest as _, Sha256};
use wire::bus::{Authentication, Digest, MAX_PROOF_LEN, MAX_PROOFS, Nonce, Packet};

/// The most packets, and bytes, that a link may deliver before its handshake has ended.
const MAX_HELD_PACKETS: usize = 64;
const MAX_HELD_BYTES: usize = 512 << 10;
/// A password is padded to a multiple of this, which hides its length.
const PADDING: usize = 128;
/// A refused peer reconnects ten times a second. These limit what follows from that.
const LOG_PERIOD: Span = Span::secs(60);
const SURVEY_PERIOD: Span = Span::secs(1);

/// What the data plane knows about who may use the bus. A key is the SHA-256 hash of a password,
/// which is all that an ACL user stores.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct BusAccess {
    /// The passwords with which this node authenticates the links that it opens.
    pub own_passwords: Vec<Vec<u8>>,
    /// The keys that it accepts from the nodes that connect to it.
    pub accepted_keys: Vec<Digest>,
    /// It has not joined its deployment, so it still belongs to the manual cluster that it knows.
    pub awaits_adoption: bool,
}

impl fmt::Debug for BusAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BusAccess").finish_non_exhaustive()
    }
}

/// The keys of this node, and the nodes that need none.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// `None` until the data plane has sent it.
    access: Option<BusAccess>,
    // UPGRADE(0.4): it does not authenticate. The methods for exemptions go with this field.
    /// The servers of the deployment whose release cannot authenticate.
    exempt: BTreeSet<NodeId>,
    nonces: u64,
    next_log: Instant,
    next_release_log: Instant,
    next_survey: Instant,
}

/// How far a link has got with its authentication.
#[derive(Clone, Default)]
pub(crate) enum Handshake {
    #[default]
    Idle,
    /// This node has accepted the link, and has sent this challenge.
    Challenged(Nonce),
    /// This node has opened the link, and accepts any of these proofs as the confirmation.
    Responded(Vec<Digest>),
    Complete,
}

impl fmt::Debug for Handshake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Handshake::Idle => "Idle",
            Handshake::Challenged(_) => "Challenged",
            Handshake::Responded(_) => "Responded",
            Handshake::Complete => "Complete",
        })
    }
}

/// The peer has a wrong password, or has sent a step out of order.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Unproven;

/// The packets that wait for the end of a link's handshake.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeldPackets {
    packets: Vec<Packet>,
    bytes: usize,
}

/// The end of the link that makes a proof. A proof of one end is useless to the other.
#[derive(Clone, Copy)]
enum Prover {
    Opener,
    Acceptor,
}

/// What both ends of one handshake can compute from a key.
struct Exchange<'n> {
    challenge: &'n Nonce,
    response: &'n Nonce,
}

impl Exchange<'_> {
    /// All parts have a fixed length, so a plain hash cannot be extended.
    fn hash(&self, key: &Digest, prover: Prover, block: u64) -> Digest {
        let hash = Sha256::new().chain_update(b"holdfast cluster bus").chain_update([prover as u8]);
        let hash = hash.chain_update(self.challenge).chain_update(self.response);
        hash.chain_update(block.to_be_bytes()).chain_update(key).finalize().into()
    }

    /// Masks bytes, or removes the mask.
    fn mask(&self, key: &Digest, bytes: &[u8]) -> Vec<u8> {
        let mask = (0..).flat_map(|block| self.hash(key, Prover::Opener, block));
        bytes.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect()
    }

    /// The opener's proof. A byte 1 marks the end of the password before the padding.
    fn prove(&self, password: &[u8]) -> Vec<u8> {
        let mut padded = [password, &[1]].concat();
        padded.resize(padded.len().next_multiple_of(PADDING), 0);
        self.mask(&key_of(password), &padded)
    }

    fn is_proof(&self, key: &Digest, proof: &[u8]) -> bool {
        let padded = self.mask(key, proof);
        let end = padded.iter().rposition(|byte| *byte != 0);
        end.is_some_and(|end| padded[end] == 1 && key_of(&padded[..end]) == *key)
    }

    /// The acceptor's proof.
    fn confirmation(&self, key: &Digest) -> Digest {
        self.hash(key, Prover::Acceptor, 0)
    }
}

fn key_of(password: &[u8]) -> Digest {
    Sha256::digest(password).into()
}

impl Admission {
    pub(crate) fn set_access(&mut self, access: BusAccess) {
        self.access = Some(access);
    }

    pub(crate) fn awaits_adoption(&self) -> bool {
        self.access.as_ref().is_some_and(|access| access.awaits_adoption)
    }

    pub(crate) fn exempt(&mut self, id: NodeId) {
        self.exempt.insert(id);
    }

    /// A node has been upgraded, or has left the cluster.
    pub(crate) fn end_exemption(&mut self, id: NodeId) {
        self.exempt.remove(&id);
    }

    pub(crate) fn is_exempt(&self, id: NodeId) -> bool {
        self.exempt.contains(&id)
    }

    /// Whether a refusal is to be logged. Without its keys, a starting node refuses everyone.
    pub(crate) fn take_log_turn(&mut self, now: Instant) -> bool {
        self.access.is_some() && take_turn(&mut self.next_log, LOG_PERIOD, now)
    }

    /// Whether the refusal of an older release is to be logged.
    pub(crate) fn take_release_log_turn(&mut self, now: Instant) -> bool {
        take_turn(&mut self.next_release_log, LOG_PERIOD, now)
    }

    // UPGRADE(0.4): a refused node may have been rolled back.
    /// Whether the data plane is to be asked for the releases of its peers.
    pub(crate) fn take_survey_turn(&mut self, now: Instant) -> bool {
        take_turn(&mut self.next_survey, SURVEY_PERIOD, now)
    }

    /// Begins the handshake of a link that this process, which has the ID `boot`, has accepted.
    pub(crate) fn challenge(&mut self, handshake: &mut Handshake, boot: u64) -> Authentication {
        let nonce = self.nonce(boot);
        *handshake = Handshake::Challenged(nonce);
        Authentication::Challenge(nonce)
    }

    /// Takes the peer's step of a handshake, and returns the answer to it.
    ///
    /// # Errors
    /// The handshake has failed, and may begin again.
    pub(crate) fn advance(
        &mut self,
        handshake: &mut Handshake,
        step: &Authentication,
        is_opener: bool,
        boot: u64,
    ) -> Result<Option<Authentication>, Unproven> {
        let nonce = self.nonce(boot);
        // Without keys, this node still responds, so that the peer's handshake ends and can be
        // repeated.
        let no_keys = BusAccess::default();
        let access = self.access.as_ref().unwrap_or(&no_keys);
        match (core::mem::take(handshake), step) {
            // Only the opener proves first. Otherwise anyone could connect, collect a proof, and
            // test passwords against it.
            (_, Authentication::Challenge(challenge)) if is_opener => {
                let exchange = Exchange { challenge, response: &nonce };
                let passwords = access.own_passwords.iter().take(MAX_PROOFS);
                let expected = passwords.clone().map(|own| exchange.confirmation(&key_of(own)));
                *handshake = Handshake::Responded(expected.collect());
                let proofs = passwords.map(|password| exchange.prove(password));
                let proofs = proofs.filter(|proof| proof.len() <= MAX_PROOF_LEN).collect();
                Ok(Some(Authentication::Response { nonce, proofs }))
            }
            (Handshake::Challenged(challenge), Authentication::Response { nonce, proofs }) => {
                let exchange = Exchange { challenge: &challenge, response: nonce };
                let is_proven =
                    |key: &&Digest| proofs.iter().any(|proof| exchange.is_proof(key, proof));
                let key = access.accepted_keys.iter().find(is_proven).ok_or(Unproven)?;
                *handshake = Handshake::Complete;
                let own = exchange.confirmation(key);
                Ok(Some(Authentication::Confirmation(own)))
            }
            (Handshake::Responded(expected), Authentication::Confirmation(proof))
                if expected.contains(proof) =>
            {
                *handshake = Handshake::Complete;
                Ok(None)
            }
            _ => Err(Unproven),
        }
    }

    /// The boot ID is random, so no other process repeats a nonce.
    fn nonce(&mut self, boot: u64) -> Nonce {
        self.nonces += 1;
        (u128::from(boot) << 64 | u128::from(self.nonces)).to_be_bytes()
    }
}

fn take_turn(next: &mut Instant, period: Span, now: Instant) -> bool {
    let is_due = *next <= now;
    if is_due {
        *next = now + period;
    }
    is_due
}

impl HeldPackets {
    /// Keeps a packet that had `len` bytes. Returns false if the peer has sent too much.
    pub(crate) fn push(&mut self, packet: Packet, len: usize) -> bool {
        self.packets.push(packet);
        self.bytes += len;
        self.packets.len() <= MAX_HELD_PACKETS && self.bytes <= MAX_HELD_BYTES
    }

    pub(crate) fn take(&mut self) -> Vec<Packet> {
        core::mem::take(self).packets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(own: &[u8], accepted: &[u8]) -> Admission {
        let own_passwords = own.iter().map(|byte| [*byte; 200].to_vec()).collect();
        let accepted_keys = accepted.iter().map(|byte| key_of(&[*byte; 200])).collect();
        let access = BusAccess { own_passwords, accepted_keys, awaits_adoption: false };
        Admission { access: Some(access), ..Admission::default() }
    }

    /// Runs the first two steps. Returns the states of the opener and acceptor, and the response.
    fn begin(opener: &mut Admission, acceptor: &mut Admission) -> ([Handshake; 2], Authentication) {
        let (mut opened, mut accepted) = (Handshake::Idle, Handshake::Idle);
        let challenge = acceptor.challenge(&mut accepted, 2);
        let response = opener.advance(&mut opened, &challenge, true, 1).unwrap().unwrap();
        ([opened, accepted], response)
    }

    #[test]
    fn one_common_key_authenticates_both_ends() {
        let (mut opener, mut acceptor) = (node(&[1, 2], &[]), node(&[], &[3, 2]));
        let ([mut opened, mut accepted], response) = begin(&mut opener, &mut acceptor);
        let confirmation = acceptor.advance(&mut accepted, &response, false, 2).unwrap().unwrap();
        assert_eq!(opener.advance(&mut opened, &confirmation, true, 1), Ok(None));
        assert!(matches!([opened, accepted], [Handshake::Complete, Handshake::Complete]));
    }

    #[test]
    fn a_proof_is_valid_for_one_challenge_and_one_end() {
        let (mut opener, mut acceptor) = (node(&[1], &[1]), node(&[1], &[1]));
        let ([mut opened, _], response) = begin(&mut opener, &mut acceptor);
        let ([_, mut later], _) = begin(&mut opener, &mut acceptor);
        assert_eq!(acceptor.advance(&mut later, &response, false, 2), Err(Unproven));
        let Authentication::Response { proofs, .. } = response else { panic!("{response:?}") };
        let echo = Authentication::Confirmation(*proofs[0].first_chunk().unwrap());
        assert_eq!(opener.advance(&mut opened, &echo, true, 1), Err(Unproven));
    }

    #[test]
    fn the_hash_of_a_password_proves_nothing() {
        let (key, mut acceptor) = (key_of(&[1; 200]), node(&[], &[1]));
        let mut handshake = Handshake::Idle;
        let Authentication::Challenge(challenge) = acceptor.challenge(&mut handshake, 2) else {
            panic!("no challenge");
        };
        let exchange = Exchange { challenge: &challenge, response: &[7; 16] };
        let proofs = [
            exchange.hash(&key, Prover::Opener, 0).to_vec(),
            exchange.mask(&key, &[&key[..], &[1]].concat()),
            exchange.prove(&key),
            Vec::new(),
        ];
        let response = Authentication::Response { nonce: [7; 16], proofs: proofs.into() };
        assert_eq!(acceptor.advance(&mut handshake, &response, false, 2), Err(Unproven));
    }

    #[test]
    fn a_peer_that_connects_gets_no_proof_before_its_own() {
        let challenge = Authentication::Challenge([0; 16]);
        let answer = node(&[1], &[1]).advance(&mut Handshake::Idle, &challenge, false, 2);
        assert_eq!(answer, Err(Unproven));
    }
}
