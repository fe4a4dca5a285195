/** Sets up PostgreSQL under Patroni, with etcd on the same hosts, as their operator would have before any peer exists. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Machine } from './machine.ts'
import { waitFor } from './unit-servers.ts'

export const PATRONI_CONFIG = '/etc/patroni/config.yml'

/** The leader of a cluster, and a number that rises by one with each change of the leader. */
export interface Leadership {
  host: string
  term: number
}

export async function startEtcd(machines: readonly Machine[]): Promise<void> {
  for (const { address, disk } of machines) {
    const settings = `ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
ETCD_ADVERTISE_CLIENT_URLS=http://${address}:2379
ETCD_LISTEN_PEER_URLS=http://${address}:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://${address}:2380
ETCD_INITIAL_CLUSTER=${machines.map((one) => `${one.name}=http://${one.address}:2380`).join()}
# All hosts share the CPUs of one machine, whose load must not cause an election.
ETCD_HEARTBEAT_INTERVAL=500
ETCD_ELECTION_TIMEOUT=5000
`
    await writeFile(join(disk, 'etc/default/etcd'), settings)
  }
  await Promise.all(machines.map((one) => one.run('systemctl enable --quiet --now etcd')))
}

/** Uses Debian's template for the configuration. The first host becomes the leader. */
export async function startPatroni(machines: readonly Machine[]): Promise<void> {
  const store = `etcd3:\n  hosts: ${machines.map(({ address }) => `${address}:2379`).join()}\n`
  for (const machine of machines) {
    await writeFile(join(machine.disk, 'etc/patroni/dcs.yml'), store)
    await machine.run(
      'pg_dropcluster 15 main',
      `pg_createconfig_patroni --hostip=${machine.address} --network=203.0.113.0/24 --port=5432 15 shop`,
      `mv /etc/patroni/15-shop.yml ${PATRONI_CONFIG}`,
      `sed -i '/- local  *all/a\\      - host all all 203.0.113.0/24 trust' ${PATRONI_CONFIG}`
    )
  }
  const [first, ...others] = machines as [Machine, ...Machine[]]
  const answers = (machine: Machine, path: string) => async () =>
    (await machine.run(`curl -fs http://${machine.address}:8008/${path} || true`)) !== ''
  await first.run('systemctl enable --quiet --now patroni')
  await waitFor('the start of Patroni', answers(first, 'primary'))
  await first.run(`psql -h ${first.address} -U postgres -c 'create table keys (key text)'`)
  for (const machine of others) await machine.run('systemctl enable --quiet --now patroni')
  for (const machine of others) await waitFor('the start of a replica', answers(machine, 'replica'))
}

/** Each promotion begins a new timeline. */
export async function findPatroniLeader(machines: readonly Machine[]): Promise<Leadership> {
  for (const machine of machines) {
    const { role, timeline } = JSON.parse(await machine.run(`curl -sS http://${machine.address}:8008/patroni`))
    if (role === 'master' || role === 'primary') return { host: machine.name, term: timeline }
  }
  throw new Error('Patroni has no leader')
}

export async function findEtcdLeader(machines: readonly Machine[]): Promise<Leadership> {
  for (const machine of machines) {
    const { header, leader, raftTerm } = JSON.parse(
      await machine.run('curl -sS --data {} http://127.0.0.1:2379/v3/maintenance/status')
    )
    if (header.member_id === leader) return { host: machine.name, term: Number(raftTerm) }
  }
  throw new Error('etcd has no leader')
}
