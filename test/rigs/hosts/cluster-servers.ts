/** Sets up Galera and ZooKeeper as their operator would have, before any peer exists. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Machine } from './machine.ts'
import { type Client, MARIADB, ZOOKEEPER } from './unit-clients.ts'
import { MARIADB_PACKAGES, ZOOKEEPER_PACKAGES } from './unit-image.ts'
import { waitFor } from './unit-servers.ts'

export interface Cluster {
  unit: string
  /** The options that `host add` needs in addition to `--manage`. */
  options: string
  /** The packages that have an update. */
  updated: readonly string[]
  /** The other packages that the generated recipe must name. */
  unchanged: readonly string[]
  client: Client
  start(machines: readonly Machine[]): Promise<void>
  /** Tells whether a member leads the cluster. All members refuse writes while they elect the leader's successor. */
  isLeader?(machine: Machine): Promise<boolean>
}

async function startGalera(machines: readonly Machine[]): Promise<void> {
  for (const [at, machine] of machines.entries()) {
    const settings = `[mariadbd]
bind_address = 0.0.0.0
skip_name_resolve
binlog_format = row
innodb_autoinc_lock_mode = 2
innodb_buffer_pool_size = 32M
innodb_log_file_size = 8M
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_provider_options = gcache.size=16M
wsrep_cluster_address = gcomm://${machines.map(({ address }) => address).join()}
wsrep_node_address = ${machine.address}
`
    await writeFile(join(machine.disk, 'etc/mysql/mariadb.conf.d/70-cluster.cnf'), settings)
    // Galera's recovery step opens the port itself, so it fails under socket activation.
    await machine.run('systemctl disable --quiet --now mariadb.socket')
    await machine.run('systemctl enable --quiet mariadb', at === 0 ? 'galera_new_cluster' : 'systemctl start mariadb')
  }
  await machines[0]!.run(
    `mariadb -e 'create database shop; create table shop.written (name varchar(64) primary key)'`,
    `mariadb -e 'create user shop; grant all on shop.* to shop'`
  )
}

const readMode = (machine: Machine): Promise<string> =>
  machine.run('(exec 3<>/dev/tcp/127.0.0.1/2181; printf srvr >&3; cat <&3) | sed -n "s/^Mode: //p"')

async function startZooKeeper(machines: readonly Machine[]): Promise<void> {
  const members = machines.map(({ address }, at) => `server.${at + 1}=${address}:2888:3888`)
  const settings = ['dataDir=/var/lib/zookeeper', 'admin.enableServer=false', ...members]
  for (const [at, machine] of machines.entries())
    await machine.run(
      `echo '${settings.join('\n')}' >>/etc/zookeeper/conf/zoo.cfg`,
      `echo ${at + 1} >/var/lib/zookeeper/myid`,
      `echo 'JAVA_OPTS="-Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1"' >>/etc/default/zookeeper`,
      'systemctl enable --quiet zookeeper',
      'systemctl start zookeeper'
    )
  for (const machine of machines)
    await waitFor('the election of ZooKeeper', async () => (await readMode(machine)) !== '')
}

export const CLUSTERS: Readonly<Record<'galera' | 'zookeeper', Cluster>> = {
  galera: {
    unit: 'mariadb',
    options: '',
    updated: MARIADB_PACKAGES,
    unchanged: ['galera-4'],
    client: MARIADB,
    start: startGalera
  },
  zookeeper: {
    unit: 'zookeeper',
    options: '--hook-user zookeeper',
    updated: ZOOKEEPER_PACKAGES,
    unchanged: [],
    client: ZOOKEEPER,
    start: startZooKeeper,
    isLeader: async (machine) => (await readMode(machine)) === 'leader'
  }
}
