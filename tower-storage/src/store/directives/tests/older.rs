//! Tests the directives beside stored values in the format of commit 72aa4d92, which has no directives record.

use super::*;

pub const HOLD: &str = r#"{"on":true,"by":"beta","reason":"by hand","at":5,"until":null,"count":7}"#;
const VOTING: &str = r#","machine":"m""#;
const SILENCE: &str = r#","ended":"cause=operator; set-identity [silence]","machine":"m""#;
const EXIT: &str = r#","ended":"cause=operator; asked to stop [exit]","machine":"m""#;
const INSTANCE: &str = "abababababababababababababababab";

/// Writes the older version's owner record, which ends with `tail`.
fn write_owner(kv: &SharedKv, term: u64, host: &str, tail: &str) {
    let (released, account) = (tail != VOTING, vote_account());
    let owner = format!(
        r#"{{"term":{term},"instance":"{INSTANCE}","host":"{host}","version":"0.4.0","standby_identity":"11111111111111111111111111111111","slot_at_claim":5,"released":{released},"lease":null,"preference":"secondary","claimed_at":3,"nonce":99,"vote_account":"{account}"{tail}}}"#
    );
    put(kv, keys().owner(), &owner);
    assert_eq!(serde_json::to_string(&open(kv, 9).read().unwrap().owner).unwrap(), owner, "we write the same bytes");
}

fn write_term(kv: &SharedKv, term: u64, host: &str, tail: &str) {
    let (shape, identity) = (if host.ends_with("--seal") { 4 } else { 1 }, keys().identity());
    let account =
        format!(r#"{{"shape":{shape},"identity":"{identity}","term":{term},"instance":"{INSTANCE}","nonce":99}}"#);
    put(kv, keys().account().unwrap().1, &account);
    write_owner(kv, term, host, tail);
}

#[test]
fn an_older_versions_term_sets_or_overrides_only_its_own_fields() {
    for (term, host, tail, alone, after_record) in [
        (3, "beta", VOTING, "", "hold"),
        (3, "a validator of 0.2.0", "", "", "hold"),
        (3, "beta", SILENCE, "silence", "silence hold"),
        (3, "beta", EXIT, "exit", "exit hold"),
        (3, "validator promises import", "", "", "silence exit hold"),
        (4, "validator promises import", "", "", "hold"),
        (3, "validator vote-history export --seal", "", "seal", "silence exit hold seal"),
        (19, "validator pair rescue", r#","ended":"cause=failure; the store was rescued""#, "", "silence exit hold"),
    ] {
        for (kv, expected) in [(SharedKv::new(), alone), (stopped(), after_record)] {
            write_term(&kv, term, host, tail);
            assert_eq!(in_force(&kv), expected, "{term} {host} {tail}");
            let derived = directives(&kv);
            hold(&kv);
            assert_eq!(Directives { hold: derived.hold.clone(), ..directives(&kv) }, derived, "the ids are stable");
        }
    }
}

#[test]
fn an_older_owners_release_counts_after_our_hold_during_its_term() {
    let kv = stopped();
    write_term(&kv, 3, "beta", VOTING);
    hold(&kv);
    write_owner(&kv, 3, "beta", SILENCE);
    assert_eq!((in_force(&kv).as_str(), directives(&kv).silence.unwrap().by.as_str()), ("silence hold", "beta"));
    assert!(is_refused(claim_as(&mut open(&kv, 3), Unattended)));
}

#[test]
fn an_older_versions_hold_and_unseal_win() {
    let kv = stopped();
    open(&kv, 3).seal(&open(&kv, 9).read().unwrap(), NOW).unwrap();
    put(&kv, keys().hold(), &HOLD.replace("true", "false"));
    assert_eq!(in_force(&kv), "silence exit seal");
    write_term(&kv, 4, "validator vote-history unseal", "");
    put(&kv, keys().hold(), HOLD);
    assert_eq!(in_force(&kv), "silence exit hold");
    assert_eq!(silence(&mut open(&kv, 3)), Ok(Term(5)), "the older tool has erased the old form");
}
