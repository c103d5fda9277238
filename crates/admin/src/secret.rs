//! Buffers for keypairs that cross the admin socket. They zero their memory when they grow, shrink or are dropped,
//! where a plain `Vec` would leave a copy of the key behind.

use {
    serde::Deserialize,
    serde_json::value::RawValue,
    std::hint::black_box,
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

tokio::task_local! {
    /// The keypair that [`take_key`] has cut out of the request that this task is answering.
    pub static KEY_TEXT: Zeroizing<String>;
}

/// Returns the keypair in a request as text, and overwrites its bytes there with zeros. The JSON-RPC library copies a
/// request's parameters, and does not wipe the copies.
pub fn take_key(request: &mut String) -> Zeroizing<String> {
    #[derive(Deserialize)]
    struct Call<'a> {
        method: String,
        #[serde(borrow)]
        params: Vec<&'a RawValue>,
    }
    let has_key = |call: &Call<'_>| call.method.ends_with("FromBytes") || call.method.starts_with("tandemSetIdentity");
    let call = serde_json::from_str(request).ok().filter(has_key);
    let Some(key) = call.and_then(|call| Some(call.params.first()?.get())).filter(|key| key.starts_with('[')) else {
        return Zeroizing::default();
    };
    let (mut text, start) = (Zeroizing::new(key.to_owned()), key.as_ptr().addr() - request.as_ptr().addr());
    // Anything but a byte stays, so that the method reports it.
    let blank = |word: &str| match word.trim().parse::<u8>() {
        Ok(_) => format!("0{}", " ".repeat(word.len() - 1)),
        Err(_) => word.to_owned(),
    };
    let zeros = Vec::from_iter(text[1..text.len() - 1].split(',').map(blank)).join(",");
    request.replace_range(start + 1..start + 1 + zeros.len(), &zeros);
    text.retain(|letter| !letter.is_ascii_whitespace());
    // A copy leaves its last bytes in vector registers, which a core file has too. This one overwrites them.
    black_box(black_box(&[0_u8; 1_024][..]).to_vec());
    text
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
        let request = |method: &str, params: &str| format!(r#"{{"params": {params}, "method": "{method}"}}"#);
        let mut with_key = request("setIdentityFromBytes", &text.replace(',', ",\n  "));
        let taken = take_key(&mut with_key);
        assert_eq!(tandem_identity::read_keypair(&mut taken.as_bytes(), "").unwrap().pubkey(), key.pubkey());
        let left: serde_json::Value = serde_json::from_str(&with_key).unwrap();
        assert_eq!(left["params"], serde_json::json!([vec![0; 64], true]));
        for (method, params, expected) in [
            ("tandemSetIdentity", "[[]]", "[[]]"),
            ("tandemSetIdentity", r#"[[17,300,"é"]]"#, r#"[[0 ,300,"é"]]"#),
            ("tandemImportVoteHistory", "[[17]]", "[[17]]"),
        ] {
            let mut text = request(method, params);
            take_key(&mut text);
            assert_eq!(text, request(method, expected));
        }
    }
}
