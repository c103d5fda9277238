# shellcheck shell=bash
# The scenario `migration` of `booted`: an identity that votes on agave 4.4.0 moves to a new pair, is handed over,
# upgraded and killed, and goes back to agave. At the end all its votes are audited.
: "${work:?}"
peer=${TANDEM_PEER:?}
export PEER_BIN=$peer/bin

# A Tandem node holds almost all stake, so the cluster goes on whatever the identity does.
start_cluster() {
  PEER_ALPENGLOW=1 PEER_STAKE=1100000000 "$peer/peer-genesis.sh" chain 2 8192 sleep >"$work/genesis.log" 2>&1 ||
    fail "no genesis: $(tail -n 3 "$work/genesis.log")"
  install -D -m 644 -t cluster chain/genesis-ledger/genesis.*
  cp chain/keys/identity-1.json validator-keypair.json
  cp chain/keys/vote-1.json vote-account-keypair.json
  account=$("$PEER_BIN/solana-keygen" pubkey vote-account-keypair.json)
  validator --ledger cluster --identity chain/keys/identity-0.json --vote-account chain/keys/vote-0.json \
    --bind-address 10.0.0.4 --gossip-port 8001 --rpc-port 8899 \
    --full-snapshot-interval-slots 200 --snapshot-interval-slots 50 >"$work/cluster.log" 2>&1 &
  until_true 60 'the cluster runs' field_of cluster identity
}

# Sets agave up on the first machine with a start script and a unit, as its guide does.
start_agave() {
  cat >validator.sh <<SCRIPT
#!/bin/bash
exec agave-validator \\
    --identity /home/sol/validator-keypair.json \\
    --vote-account /home/sol/vote-account-keypair.json \\
    --known-validator $(field_of cluster identity) \\
    --entrypoint one.example:8001 \\
    --entrypoint two.example:8001 \\
    --ledger /mnt/ledger \\
    --log /home/sol/agave-validator.log \\
    --bind-address 10.0.0.1 \\
    --dynamic-port-range 8000-8060 \\
    --rpc-port 8899 --private-rpc \\
    --allow-private-addr --no-xdp --no-os-network-limits-test --no-poh-speed-test --no-port-check \\
    --no-snapshot-fetch --no-genesis-fetch \\
    --full-snapshot-interval-slots 200 --snapshot-interval-slots 50 \\
    --wal-recovery-mode skip_any_corrupted_record \\
    --limit-ledger-size
SCRIPT
  local root=$work/primary
  install -D -t "$root/home/sol/bin" validator.sh "$PEER_BIN/agave-validator" "$peer/nofile_shim.so"
  install -m 600 -t "$root/home/sol" validator-keypair.json vote-account-keypair.json
  cp -r chain/genesis-ledger "$root/mnt/ledger"
  # The preloaded library hides that a container may have fewer open files than agave demands.
  cat >"$root/etc/systemd/system/sol.service" <<'UNIT'
[Service]
User=sol
Restart=always
RestartSec=1
LimitNOFILE=1000000
AmbientCapabilities=CAP_IPC_LOCK
Environment=PATH=/usr/bin:/home/sol/bin LD_PRELOAD=/home/sol/bin/nofile_shim.so RUST_LOG=warn
ExecStart=/home/sol/bin/validator.sh

[Install]
WantedBy=multi-user.target
UNIT
  on 1 'usermod --home /home/sol sol && chown -R sol: /home/sol /mnt/ledger && systemctl enable --quiet --now sol'
  votes agave "$account"
}

migrate() {
  local book migration
  book=$(printed pair 'validator pair init --flags')
  # The audit needs a record of what each machine sends.
  book=${book/pair\/install/"sed -i '1i release-log = \"/var/lib/tandem/sent\"' pair/*/tandem/validator.toml; pair/install"}
  bash -euc "$book" || fail 'the commands of the book'
  for number in 1 2 3; do as_operator "$number" '[ ! -e tandem-pair ]' || fail "keys are left on machine $number"; done
  bash -euc "$(printed pair pair/migrate)" >migrate.out 2>&1 &
  migration=$!
  until_true 300 'pair/migrate waits for agave' sh -c 'cat migrate.out; grep -q "disable --now sol.service" migrate.out'
  votes 'agave still' "$account"
  as_operator 1 "$(printed pair 'sudo systemctl disable --now sol')"
  wait "$migration" || { cat migrate.out >&2; fail 'pair/migrate'; }
  cat migrate.out
  cp "$work"/primary/mnt/ledger/vote_history-*.superseded agave-before.bin
  has_role 2 ACTIVE || fail 'the secondary is not the owner'
  votes 'the secondary' "$account"
  until_true 300 'pair/check finds nothing wrong' pair/check
}

hand_over() {
  hand_over_to 1
  votes 'the primary' "$account"
}

# Puts the older version on the standby $1, as upgrade.md describes going back.
downgrade() {
  local show='validator config show --config /etc/tandem/validator.toml' unknown
  on "$1" 'systemctl stop tandem-validator && rm -rf /mnt/ledger/accounts'
  on "$1" 'apt-get install --yes --allow-downgrades /srv/older/*.deb' >apt.out 2>&1 || fail "$(tail -n 3 apt.out)"
  # shellcheck disable=SC2016 # The backticks are part of the message.
  while unknown=$(on "$1" "$show 2>&1 || true" | sed -n 's/.*has no flag `\([a-z-]*\)`.*/\1/p') && [[ -n $unknown ]]; do
    on "$1" "sed -i '/^$unknown =/d' /etc/tandem/validator.toml"
  done
  on "$1" 'systemctl start tandem-validator'
  say "machine $1 runs $(on "$1" 'validator --version')"
}

upgrade_standby() {
  local expected
  printf 'APT::Get::Assume-Yes "true";\n' | on "$1" 'cat >/etc/apt/apt.conf.d/yes'
  on "$1" "set -e; cd /srv/new; $(printed upgrade 'apt install')" >apt.out 2>&1 || fail "$(tail -n 3 apt.out)"
  expected=$(sha256sum <"$work/system/usr/bin/validator")
  # shellcheck disable=SC2016 # The machine expands it.
  [[ $(on "$1" 'sha256sum </proc/$(systemctl show -P MainPID tandem-validator)/exe') == "$expected" ]] ||
    fail "machine $1 does not run the new version"
  say "machine $1 runs $(on "$1" 'validator --version')"
}

# The older version has no pair/migrate, so the pair first goes back to it.
upgrade() {
  [[ -d $work/system/srv/older ]] || { echo 'SKIPPED upgrade: --older was not given'; return; }
  validator pair apply --keys validator
  validator pair handover --to primary
  downgrade 2
  hand_over_to 2 upgrade 'cd /etc/tandem'
  downgrade 1
  until_true 180 'the older primary has caught up' reports 1 '"caught_up":true'
  votes 'the older pair' "$account"
  upgrade_standby 1
  hand_over_to 1
  votes 'the upgraded primary' "$account"
  upgrade_standby 2
  validator pair apply --keys signer
  validator pair handover --to primary
}

# A restarted secondary never claims by itself, so only automatic failover can pass this step.
kill_owner() {
  hand_over_to 2
  until_true 120 'pair/check finds nothing wrong' pair/check
  on 2 'systemctl kill --signal=KILL tandem-validator'
  until_true 120 'the primary has taken over after kill -9' has_role 1 ACTIVE
  votes 'the primary' "$account"
  until_true 180 'systemd has restarted the secondary' has_role 2 STANDBY
}

go_back() {
  local stop
  stop=$(printed agave 'sudo systemctl disable --now tandem-validator')
  as_operator 2 "$stop"
  as_operator 1 "$stop"
  as_operator 1 "set -e; $(printed agave 'sudo -u sol validator vote-history export')" || fail 'going back'
  votes 'agave again' "$account"
  on 1 'systemctl stop sol'
}

audit() {
  validator audit "$work"/{primary,secondary}/var/lib/tandem/sent agave-before.bin \
    "$work"/primary/mnt/ledger/vote_history-*.bin || fail 'the audit'
}

for step in start_cluster start_agave migrate hand_over upgrade kill_owner go_back audit; do "$step"; done
