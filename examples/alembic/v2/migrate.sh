set -e
cp -R "$UPSTART_OLD_STATE/data" "$UPSTART_NEW_STATE/data"
cd service
DATABASE="$UPSTART_NEW_STATE/data/notes.db" python3 -m alembic "$@"
