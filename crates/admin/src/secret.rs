//! Buffers for keypairs that cross the admin socket. They zero their memory when they grow, shrink or are dropped,
//! where a plain `Vec` would leave a copy of the key behind.

use {
    serde::{
        Deserialize, Deserializer,
        de::{Error, SeqAccess, Visitor},
    },
    std::fmt,
    tandem_types::Keypair,
    zeroize::{Zeroize, Zeroizing},
};

/// A zeroizing buffer for received bytes that are not parsed yet.
#[derive(Default)]
pub struct Buffer(Zeroizing<Vec<u8>>);

impl Buffer {
    /// Appends bytes, and zeroes the old allocation if the buffer has to grow.
    pub fn extend(&mut self, bytes: &[u8]) {
        let needed = self.0.len() + bytes.len();
        if needed > self.0.capacity() {
            let mut larger = Zeroizing::new(Vec::with_capacity(needed.next_power_of_two()));
            larger.extend_from_slice(&self.0);
            self.0 = larger;
        }
        self.0.extend_from_slice(bytes);
    }

    /// Removes the first `count` bytes, and zeroes the freed space.
    pub fn consume(&mut self, count: usize) {
        let (len, left) = (self.0.len(), self.0.len().saturating_sub(count));
        self.0.copy_within(len - left.., 0);
        self.0[left..].zeroize();
        self.0.truncate(left);
    }

    /// Returns the buffered bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// A keypair's bytes, parsed from a JSON array into a fixed buffer that is zeroed on drop.
pub struct KeyBytes {
    bytes: Zeroizing<[u8; KEY_BYTES]>,
    found: usize,
}

impl KeyBytes {
    /// Returns the keypair, or an error unless the array had 64 valid bytes.
    pub fn keypair(&self) -> Result<Keypair, String> {
        if self.found != KEY_BYTES {
            return Err(format!("these {} bytes are not a keypair: it has {KEY_BYTES}", self.found));
        }
        Keypair::try_from(&self.bytes[..])
            .map_err(|error| format!("these {KEY_BYTES} bytes are not a keypair: {error}"))
    }
}

impl<'de> Deserialize<'de> for KeyBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Numbers;
        impl<'de> Visitor<'de> for Numbers {
            type Value = KeyBytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the bytes of a keypair")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut numbers: A) -> Result<KeyBytes, A::Error> {
                let mut key = KeyBytes { bytes: Zeroizing::new([0; KEY_BYTES]), found: 0 };
                while let Some(number) = numbers.next_element::<u8>()? {
                    if let Some(place) = key.bytes.get_mut(key.found) {
                        *place = number;
                    }
                    key.found += 1;
                    if key.found > NUMBERS_MAX {
                        return Err(A::Error::custom("more numbers than any keypair has"));
                    }
                }
                Ok(key)
            }
        }
        deserializer.deserialize_seq(Numbers)
    }
}

/// Returns JSON-RPC parameters with the keypair's bytes, followed by the JSON texts in `more`.
pub fn params(keypair: &Keypair, more: &[&str]) -> Zeroizing<String> {
    let bytes = Zeroizing::new(keypair.to_bytes());
    let mut text = Zeroizing::new(String::with_capacity(TEXT_BYTES_MAX));
    text.push_str("[[");
    for (index, byte) in bytes.iter().enumerate() {
        if index > 0 {
            text.push(',');
        }
        // Push single digits, because a temporary string would leave key bytes in memory.
        for (divisor, least) in [(100, 100), (10, 10), (1, 0)] {
            if *byte >= least {
                text.push(char::from(b'0' + byte / divisor % 10));
            }
        }
    }
    text.push(']');
    more.iter().for_each(|more| {
        text.push(',');
        text.push_str(more);
    });
    text.push(']');
    text
}

const KEY_BYTES: usize = 64;
/// The array length at which parsing a JSON keypair gives up. Up to it, the error can state the wrong length.
const NUMBERS_MAX: usize = 1_024;
/// The buffer size for JSON-RPC parameters with a keypair, whose 64 numbers and commas take at most 256 bytes.
const TEXT_BYTES_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use {super::*, tandem_types::Signer};

    #[test]
    fn what_was_taken_off_is_not_left_behind_the_rest() {
        let mut buffer = Buffer::default();
        buffer.extend(b"a secret, and the next request");
        let len = buffer.bytes().len();
        buffer.consume(10);
        assert_eq!(buffer.bytes(), b"and the next request");
        // SAFETY: these bytes were written before, and nothing has moved the vector since.
        let behind = unsafe { std::slice::from_raw_parts(buffer.bytes().as_ptr().add(buffer.bytes().len()), 10) };
        assert_eq!((behind, len), (&[0u8; 10][..], 30));
        buffer.consume(99);
        assert!(buffer.bytes().is_empty());
    }

    #[test]
    fn a_key_goes_there_and_back() {
        let key = Keypair::new();
        let text = params(&key, &["true"]);
        assert!(text.len() < TEXT_BYTES_MAX, "it has not grown");
        let (bytes, flag): (KeyBytes, bool) = serde_json::from_str(&text).expect("JSON");
        assert_eq!((bytes.keypair().expect("a key").pubkey(), flag), (key.pubkey(), true));
        for (text, reason) in [("[1,2]", "2 bytes"), ("[]", "0 bytes")] {
            let bytes: KeyBytes = serde_json::from_str(text).expect("numbers");
            assert!(bytes.keypair().expect_err("no key").contains(reason), "{reason}");
        }
        let zeros = format!("[{}0]", "0,".repeat(63));
        assert!(serde_json::from_str::<KeyBytes>(&zeros).expect("numbers").keypair().is_err());
        assert!(serde_json::from_str::<KeyBytes>("[300]").is_err() && serde_json::from_str::<KeyBytes>("7").is_err());
        assert!(serde_json::from_str::<KeyBytes>(&format!("[{}0]", "0,".repeat(9_999))).is_err());
    }
}
