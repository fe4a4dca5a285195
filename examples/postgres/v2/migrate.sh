# Usage: migrate.sh up|down OLD_BIN NEW_BIN. The old directory is a private copy, so this script may change it.
set -euo pipefail
old=$UPSTART_OLD_STATE/data new=$UPSTART_NEW_STATE/data
# If the old server has crashed, this replays its WAL and shuts it down cleanly, as pg_upgrade requires.
rm -f "$old/postmaster.pid" && "$2/postgres" --single -D "$old" postgres </dev/null
"$3/initdb" -U postgres -D "$new" $([ "$1" = down ] || echo --no-data-checksums)
cp "$old"/*.conf "$new"
[ "$1" = down ] || exec "$3/pg_upgrade" -U postgres --link -b "$2" -d "$old" -D "$new" --socketdir /tmp >&2

# There is no pg_downgrade, so the rollback is a dump and a restore.
"$2/pg_ctl" start -D "$old" -o "-h '' -k /tmp -p 5418" && "$3/pg_ctl" start -D "$new" -o "-h '' -k /tmp -p 5415"
# Remove a setting that version 15 lacks and the role that initdb has already created, without touching the table data.
"$2/pg_dumpall" -h /tmp -p 5418 -U postgres |
  sed '/^COPY .* FROM stdin;$/,/^\\\.$/b; /^SET transaction_timeout = 0;$/d; /^CREATE ROLE postgres;$/d' |
  "$2/psql" -h /tmp -p 5415 -U postgres --quiet --set ON_ERROR_STOP=1
"$2/pg_ctl" stop -D "$old" && "$3/pg_ctl" stop -D "$new"
