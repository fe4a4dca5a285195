export const postgres = (bin: string) => ({
  // After a crash the lock file may name an unrelated process. The peer never starts two servers on one directory.
  command: `rm -f data/postmaster.pid && exec ${bin}/postgres -D data -h 127.0.0.1 -p 15432 -k ''`,
  ports: { 5432: 15432 },
  // This command parses the configuration, which may contain settings that the new PostgreSQL release has removed.
  check: [`${bin}/postgres`, '-D', 'data', '-C', 'shared_buffers'],
  ready: [`${bin}/pg_isready`, '-h', '127.0.0.1', '-p', '15432', '-U', 'postgres'],
  stop: { signal: 'SIGINT', within: '5m' } as const
})
