/** Sets up the three clusters of `scripts/hosts --on units` as their operator would have, before any peer exists. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Machine } from './machine.ts'
import { askNats } from './unit-clients.ts'
import { NEWER_NATS, REDIS_PACKAGES } from './unit-image.ts'

export const POSTGRES_UNIT = 'postgresql@15-main.service'
const WAIT_MS = 600_000

export async function waitFor(what: string, isMet: () => Promise<boolean> | boolean): Promise<void> {
  for (const bound = performance.now() + WAIT_MS; !(await isMet()); await delay(200))
    if (performance.now() > bound) throw new Error(`${what} did not happen within ${WAIT_MS / 60_000} minutes`)
}

/** Returns the older and the newer version of a package in the hosts' repository. */
export async function listVersions(machine: Machine, name: string): Promise<[string, string]> {
  const listed = await machine.run(`apt-cache madison ${name}`)
  const [update, old] = listed.split('\n').map((line) => line.split('|')[1]!.trim())
  if (old === undefined) throw new Error(`Debian has no security update of ${name} at present`)
  return [old, update!]
}

/** The first host is the primary. */
export async function startRedis(machines: readonly Machine[]): Promise<void> {
  const settings = [
    'bind 0.0.0.0',
    'protected-mode no',
    'appendonly yes',
    'appendfsync always',
    'repl-diskless-sync-delay 0'
  ]
  for (const [at, machine] of machines.entries()) {
    const lines = at === 0 ? settings : [...settings, `replicaof ${machines[0]!.address} 6379`]
    await machine.run(
      `echo '${lines.join('\n')}' >>/etc/redis/redis.conf`,
      'systemctl enable --quiet --now redis-server'
    )
  }
}

/** The first host is the primary, and the others stream its WAL. */
export async function startPostgres(machines: readonly Machine[]): Promise<void> {
  const [primary, ...standbys] = machines
  for (const machine of machines)
    await machine.run(
      `echo "listen_addresses = '*'\nssl = off\nshared_buffers = 16MB" >/etc/postgresql/15/main/conf.d/cluster.conf`,
      `echo 'host all,replication all 203.0.113.0/24 trust' >>/etc/postgresql/15/main/pg_hba.conf`,
      'systemctl enable --quiet postgresql'
    )
  await primary!.run(
    `systemctl start ${POSTGRES_UNIT}`,
    `cd /; runuser -u postgres -- psql -c 'create table keys (key text)'`
  )
  for (const machine of standbys)
    await machine.run(
      'cd /; rm -r /var/lib/postgresql/15/main',
      `runuser -u postgres -- pg_basebackup -h ${primary!.address} -D /var/lib/postgresql/15/main -R -c fast`,
      `systemctl start ${POSTGRES_UNIT}`
    )
}

/** The stream `keys` has a replica on each host. */
export async function startNats(machines: readonly Machine[]): Promise<void> {
  const routes = machines.map(({ address }) => `"nats://${address}:6222"`).join(', ')
  for (const machine of machines) {
    const settings = `server_name: ${machine.name}\nport: 4222\nhttp: 127.0.0.1:8222\njetstream { store_dir: /var/lib/nats }\ncluster { name: shop, port: 6222, routes: [${routes}] }\n`
    await writeFile(join(machine.disk, 'etc/nats-server.conf'), settings)
    await machine.run('install -d -o nats -g nats /var/lib/nats', 'systemctl enable --quiet --now nats-server')
  }
  for (const machine of machines)
    await waitFor('the election of NATS', async () =>
      (await machine.run('curl -s http://127.0.0.1:8222/healthz || true')).includes('"ok"')
    )
  const stream = JSON.stringify({ name: 'keys', subjects: ['keys.>'], num_replicas: machines.length })
  await waitFor('the creation of the stream', async () =>
    (await askNats(machines[0]!.name, '$JS.API.STREAM.CREATE.keys', stream)).includes('"config"')
  )
}

/** Returns what an operator would type to install a version of Redis, and to wait until the member is back. */
export const installRedis = (version: string): string[] => [
  'systemctl stop redis-server',
  `DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes --allow-downgrades -o Dpkg::Options::=--force-confold ${REDIS_PACKAGES.map((name) => `${name}=${version}`).join(' ')}`,
  'systemctl start redis-server',
  'sleep 1'
]

/** Prints the path of the program that NATS is running. */
export const FIND_NATS = 'readlink /proc/$(systemctl show --value --property MainPID nats-server)/exe'

const OWN_DROP_IN = '/etc/systemd/system/nats-server.service.d/zz-by-hand.conf'

/** What an operator would type to point NATS at another program, and what would point it back. */
export const SWITCH_NATS = [
  `printf '[Service]\\nExecStart=\\nExecStart=/${NEWER_NATS} -c /etc/nats-server.conf\\n' >${OWN_DROP_IN}`,
  `rm ${OWN_DROP_IN}`
].map((installation) => [
  'systemctl stop nats-server',
  installation,
  'systemctl daemon-reload',
  'systemctl start nats-server',
  `timeout 120 sh -c 'until sleep 1; curl -fs http://127.0.0.1:8222/healthz; do :; done'`
])

/** The steps of an upgrade at which a host can be held, so that a fault strikes exactly there. */
export const STEPS = ['stop', 'installation', 'configuration', 'start'] as const
export const GATES = '/var/lib/gates'

/** If the file of a step exists, the step renames it to `reached`, and waits until that file is gone. */
const GATE = `#!/bin/sh
mv ${GATES}/$1 ${GATES}/reached 2>/dev/null || exit 0
while [ -e ${GATES}/reached ]; do sleep 0.2; done
`

/** The scripts of a package run `policy-rc.d`, so that gate is in the middle of dpkg. */
export async function installGates(machine: Machine): Promise<void> {
  await writeFile(join(machine.disk, 'usr/local/bin/gate'), GATE, { mode: 0o755 })
  await writeFile(join(machine.disk, 'usr/sbin/policy-rc.d'), '#!/bin/sh\nexec /usr/local/bin/gate configuration\n', {
    mode: 0o755
  })
  await machine.run(
    `mkdir -p ${GATES} /etc/systemd/system/redis-server.service.d`,
    `echo 'DPkg::Pre-Invoke { "/usr/local/bin/gate installation"; };' >/etc/apt/apt.conf.d/gate`,
    `echo '[Service]\nExecStop=+/usr/local/bin/gate stop\nExecStartPre=+/usr/local/bin/gate start' >/etc/systemd/system/redis-server.service.d/gate.conf`,
    'systemctl daemon-reload'
  )
}

const REDIS = 'redis-server.service'
const install = (fields: object) => ({
  op: 'install',
  unit: REDIS,
  packages: {},
  directory: null,
  command: null,
  ...fields
})
const ID = '0123456789abcdef'
const NATS = 'nats-server.service'

/** Requests that the agent must refuse. The requests in `before` are allowed, and only set the stage. */
export const FORBIDDEN: readonly { before?: object[]; request: object }[] = [
  { request: { op: 'stop', unit: 'ssh.service' } },
  { request: { op: 'journal', unit: 'ssh.service' } },
  { request: { op: 'stop', unit: '--all' } },
  { request: { op: 'stop', unit: 'redis-*.service' } },
  { request: install({ packages: { curl: '1' } }) },
  { request: install({ packages: { 'postgresql-15': '1' } }) },
  { request: install({ packages: { '--purge': '1' } }) },
  { request: install({ packages: { 'redis-server': '--purge' } }) },
  { request: install({ directory: ID, command: ['+/bin/true'] }) },
  { request: install({ directory: ID, command: ['/bin/true', 'a\nUser=root'] }) },
  { request: { op: 'open-directory', unit: POSTGRES_UNIT, directory: ID } },
  { request: { op: 'open-directory', unit: NATS, directory: '../../../etc' } },
  {
    before: [
      { op: 'open-directory', unit: NATS, directory: ID },
      { op: 'add-symlink', unit: NATS, path: 'link', target: '/etc' }
    ],
    request: { op: 'add-file', unit: NATS, path: 'link/planted', isExecutable: false }
  }
]

/** Sends the lines of its argument to the agent one by one, and prints the last response. */
export const ASK_AGENT = `import socket, sys
agent = socket.socket(socket.AF_UNIX)
agent.connect("/run/upstart-agent.socket")
responses = agent.makefile()
for line in sys.argv[1].splitlines():
    agent.sendall((line + "\\n").encode())
    response = responses.readline()
print(response)`
