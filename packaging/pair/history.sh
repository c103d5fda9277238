# shellcheck shell=sh
# The steps of `migrate` that run as root on the old validator's machine and on the secondary.
# Arguments: STEP IDENTITY LEDGER TOWER_FOLDER [CHECKSUM]
set -eu
step=$1 identity=$2 ledger=$3 tower=$4
cd /
fail() { echo "migrate: $*" >&2; exit 1; }

# Root opens no path that a validator's user could redirect.
as_owner_of() (
  owner=$(stat -c %u:%g "$1") && shift &&
    setsid --wait setpriv --no-new-privs --reuid "${owner%:*}" --regid "${owner#*:}" --clear-groups \
      env -i PATH="$PATH" "$@"
)
in_folder() (cd -P "$1" && shift && as_owner_of . "$@")
read_history() { in_folder "${file%/*}" cat "$name"; }
as_sol() {
  setsid --wait setpriv --no-new-privs --reuid sol --regid sol --init-groups \
    env -i HOME="$(getent passwd sol | cut -d: -f6)" PATH="$PATH" "$@"
}

# `~/` in the old flags is the home of the user sol, or else of the user who has logged in.
full_path() {
  case $1 in
    \~/*)
      for user in sol "${SUDO_USER:-root}"; do
        path=$(getent passwd "$user" | cut -d: -f6)/${1#??}
        [ ! -d "$path" ] || break
      done
      echo "$path" ;;
    *) echo "${1%/}" ;;
  esac
}

# Sets $file and $name to the vote history, or to the tower file if the cluster has never used Alpenglow.
find_history() {
  ledger=$(full_path "$ledger") tower=$(full_path "${tower:-$ledger}")
  for name in "vote_history-$identity.bin" "tower-1_9-$identity.bin"; do
    for file in "$tower/$name" "$ledger/$name"; do [ ! -f "$file" ] || return 0; done
  done
  fail "$ledger on $(uname -n) has no vote history of $identity. Name the machine and folder where it voted last:
  migrate USER@HOST LEDGER"
}

# Prints the enabled or running services whose command line, or a script in it, names the ledger folder.
old_services() {
  [ -d /run/systemd/system ] || return 0
  systemctl list-units --all --type=service --plain --no-legend | cut -d' ' -f1 | grep -v '^tandem-validator' |
    xargs systemctl show --property=Id,ExecStart,ActiveState,UnitFileState -- |
    awk -v RS= '/ActiveState=(activ|deactivating|reloading)|UnitFileState=enabled/ { gsub("\n", " "); print }' |
    while IFS= read -r unit; do
      command=$unit
      for path in $(printf '%s\n' "$unit" | grep -oE '/[^ ;]+' | sort -u); do
        case $path in /usr/* | /bin/* | /sbin/* | /lib/*) set -- ;; *) set -- as_owner_of "$path" ;; esac
        if [ -f "$path" ] && [ "$("$@" head -c 2 "$path")" = '#!' ]; then command="$command $("$@" cat "$path")"; fi
      done
      case $command in *validator* | *fdctl* | *firedancer*) ;; *) continue ;; esac
      case "$command " in *"$ledger"[!A-Za-z0-9._-]*) ;; *) continue ;; esac
      printf '%s\n' "$unit" | grep -oE '(^| )Id=[^ ]+' | cut -d= -f2
    done
}

# Prints why the old validator can still vote, or nothing.
obstacle() {
  services=$(old_services | xargs)
  if [ -n "$services" ]; then
    echo "its service runs or is enabled. On $(uname -n), run: sudo systemctl disable --now $services"
  elif [ -e "$ledger/ledger.lock" ] && ! in_folder "$ledger" flock --nonblock --shared ledger.lock true ||
    find /proc/[0-9]*/fd -lname "$(realpath "$ledger")/rocksdb/*" -print -quit 2>/dev/null | grep -q .; then
    echo "it runs in $ledger on $(uname -n). Stop it, and whatever would restart it"
  fi
}

validator_as_sol() { as_sol validator --config /etc/tandem/validator.toml "$@"; }

# Imports the file on standard input, unless the chain has a newer vote than the file.
import() {
  scratch=$(as_sol mktemp -d)
  trap 'as_sol rm -rf "$scratch"' EXIT
  file=$scratch/history.bin
  as_sol tee "$file" >/dev/null
  # A trial import into a scratch store checks the signature, and lets `verify` compare the last vote with the chain.
  for action in "import $file" verify; do
    # shellcheck disable=SC2086 # The action is two words, and mktemp's path has no spaces.
    said=$(validator_as_sol vote-history $action --identity "$identity" --tower "$scratch/store" 2>&1) ||
      fail "this vote history is damaged or outdated, so nothing was imported:
$said"
  done
  case $said in
    *'on chain'*) ;;
    # A vote account without stake is not listed by the chain. The validator compares again before it votes.
    *'no staked'*) ;;
    *) fail "the vote history could not be compared with the chain, so nothing was imported:
$said" ;;
  esac
  validator_as_sol vote-history import --identity "$identity" "$file"
}

case $step in
  find) find_history ;;
  wait)
    find_history
    said='' end=$(($(date +%s) + 3600))
    while why=$(obstacle) && [ -n "$why" ]; do
      [ "$why" = "$said" ] || echo "Waiting for the old validator: $why"
      said=$why
      [ "$(date +%s)" -lt "$end" ] || fail 'the old validator has not stopped within an hour; nothing was changed'
      sleep 0.5
    done ;;
  read) find_history; read_history ;;
  # The renamed file cannot be mistaken for a current one by the old validator.
  retire)
    find_history
    if [ -n "$(obstacle)" ] || [ "$(read_history | cksum)" != "$5" ]; then
      fail 'the old validator has started again, so the pair has not taken over; run migrate again'
    fi
    in_folder "${file%/*}" mv -T "$name" "$name.superseded"
    in_folder "${file%/*}" sync . ;;
  ready)
    case $(validator_as_sol monitor --once --output json) in
      *'"role":"ACTIVE"'*) echo active ;;
      *'"caught_up":true'*) validator_as_sol failover status >/dev/null && echo ready ;;
    esac ;;
  import) import ;;
  take-over) validator_as_sol set-identity --require-tower /etc/tandem/validator-keypair.json ;;
esac
