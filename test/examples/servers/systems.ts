/** How the operator of each example runs its server without a peer, and reads what the server has stored. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Member, Site } from './site.ts'

type Programs = Record<string, string>

export interface System {
  /** The directory in examples/, which is also the client's protocol. */
  example: 'etcd' | 'redis' | 'postgres'
  /** The class. */
  name: string
  size: number
  /** Names for `scripts/servers`. */
  programs: string[]
  /** The paths that peers have to allow. */
  allowed: string[]
  isUnprivileged?: true
  stopSignal: NodeJS.Signals
  /** Commands that show installed programs to the hosts. */
  mounts?(programs: Programs): string[]
  /** Path in the example → the file that its README copies there. */
  files?(programs: Programs): Record<string, string>
  variables?(member: Member, site: Site): Record<string, string>
  /** Makes the first data of a member, in the directory `data` of its home. */
  prepare?(member: Member, site: Site): Promise<void>
  /** The line that runs the old release in the home of a member. */
  byHand(site: Site): string
  /** The line that runs the exported server on the port that its peer had. @default the command of the exported unit */
  exported?: string
  /** The numbers that a member has stored. */
  read(member: Member, site: Site): Promise<string>
  /** The release that a member says it runs. */
  release(member: Member, site: Site): Promise<string>
  leads(member: Member, site: Site): Promise<boolean>
}

const installed = (place: string): string => `mount -t overlay overlay -o lowerdir=${place}/usr:/usr /usr`

const ask = (site: Site, ...command: string[]): Promise<string> => site.run(site.operator.inside, ...command)

export function etcdctl({ address }: Member, site: Site, ...args: string[]): Promise<string> {
  return ask(site, `${site.programs['etcd-3.4']}/usr/bin/etcdctl`, `--endpoints=${address}:2379`, ...args)
}
const etcdStatus = async (member: Member, site: Site) => (await etcdctl(member, site, 'endpoint', 'status')).split(', ')

export const ETCD: System = {
  example: 'etcd',
  name: 'Etcd',
  size: 3,
  programs: ['etcd-3.3', 'etcd-3.4'],
  allowed: ['/etc/etcd.env'],
  stopSignal: 'SIGTERM',
  files: (programs) => ({
    'v1/service/etcd': `${programs['etcd-3.3']}/bin/etcd`,
    'v2/service/etcd': `${programs['etcd-3.4']}/usr/bin/etcd`
  }),
  variables: ({ name, address }, { members }) => ({
    ETCD_NAME: name,
    ETCD_LISTEN_PEER_URLS: `http://${address}:2380`,
    ETCD_INITIAL_ADVERTISE_PEER_URLS: `http://${address}:2380`,
    ETCD_LISTEN_CLIENT_URLS: `http://${address}:2379`,
    ETCD_ADVERTISE_CLIENT_URLS: `http://${address}:2379`,
    ETCD_INITIAL_CLUSTER: members.map((one) => `${one.name}=http://${one.address}:2380`).join()
  }),
  byHand: ({ programs }) => `${programs['etcd-3.3']}/bin/etcd --data-dir data`,
  exported: './etcd --data-dir data',
  read: (member, site) => etcdctl(member, site, 'get', '--prefix', '--keys-only', 'written/'),
  release: async (member, site) => (await etcdStatus(member, site))[2]!,
  leads: async (member, site) => (await etcdStatus(member, site))[4] === 'true'
}

export const redisCli = ({ address }: Member, site: Site, ...args: string[]): Promise<string> =>
  ask(site, 'redis-cli', '-e', '-h', address, ...args)

export const REDIS: System = {
  example: 'redis',
  name: 'Redis',
  size: 3,
  programs: ['redis-7', 'redis-8'],
  allowed: ['/etc/redis.env'],
  stopSignal: 'SIGTERM',
  mounts: (programs) => [installed(programs['redis-7']!)],
  files: (programs) =>
    Object.fromEntries(
      ['bin/redis-server', 'lib/libssl.so.3', 'lib/libcrypto.so.3'].map((path) => [
        `v2/service/${path}`,
        `${programs['redis-8']}/${path}`
      ])
    ),
  variables: (_, { members }) => ({ MEMBERS: members.map(({ address }) => address).join(' ') }),
  async prepare(member, site) {
    const [primary] = site.members
    const settings = [
      'protected-mode no',
      'appendonly yes',
      'appendfsync always',
      'shutdown-on-sigterm force',
      'repl-diskless-sync-delay 0'
    ]
    if (member !== primary) settings.push(`replicaof ${primary!.address} 6379`)
    await site.run([], 'mkdir', join(member.home, 'data'))
    writeFileSync(join(member.home, 'data/redis.conf'), `${settings.join('\n')}\n`)
  },
  byHand: () => 'redis-server data/redis.conf --dir data',
  read: (member, site) => redisCli(member, site, 'smembers', 'written'),
  release: async (member, site) => /redis_version:(\S+)/.exec(await redisCli(member, site, 'info', 'server'))![1]!,
  leads: async (member, site) => (await redisCli(member, site, 'role')).startsWith('master')
}

const BIN_15 = '/usr/lib/postgresql/15/bin'
export const psql = ({ address }: Member, site: Site, query: string): Promise<string> =>
  ask(site, `${BIN_15}/psql`, '-h', address, '-U', 'postgres', '-Atc', query)

export const POSTGRES: System = {
  example: 'postgres',
  name: 'Postgres',
  size: 1,
  programs: ['postgres-15', 'postgres-18'],
  allowed: ['/opt/postgresql-18'],
  isUnprivileged: true,
  stopSignal: 'SIGINT',
  mounts: (programs) => [
    installed(programs['postgres-15']!),
    // The clone may be in that directory too.
    'mkdir /run/opt /run/opt-changes',
    'mount -t overlay overlay -o lowerdir=/opt,upperdir=/run/opt,workdir=/run/opt-changes /opt',
    `mkdir -p /opt/postgresql-18 && mount --bind ${programs['postgres-18']} /opt/postgresql-18`
  ],
  async prepare(member, site) {
    // pg_upgrade would skip the rows of a table that was created in single-user mode, because it has the id of a system table.
    const script = `cd ${member.home}
      ${BIN_15}/initdb -U postgres --locale C.UTF-8 --no-sync data
      echo 'host all all 203.0.113.0/24 trust' >> data/pg_hba.conf
      ${BIN_15}/pg_ctl start -D data -l log -o "-h 127.0.0.1 -k ''"
      ${BIN_15}/psql -h 127.0.0.1 -U postgres -c 'CREATE TABLE written (number int PRIMARY KEY)'
      ${BIN_15}/pg_ctl stop -D data`
    await site.run(site.asServer(member), 'sh', '-ec', script)
  },
  byHand: () => `${BIN_15}/postgres -D data -h '*' -k ''`,
  exported: `/opt/postgresql-18/bin/postgres -D data -h '*' -k ''`,
  read: (member, site) => psql(member, site, 'SELECT number FROM written'),
  release: (member, site) => psql(member, site, 'SHOW server_version'),
  leads: async () => true
}
