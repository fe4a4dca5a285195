/**
 * The disks of the hosts that run servers under Debian's units. The hosts have no network, so a local repository holds
 * the servers' packages from Debian's main archive and from its security archive. The older of the two versions is installed.
 */

import { createHash } from 'node:crypto'
import { readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PACKAGES as REDMINE_PACKAGES } from '../apps/redmine/source.ts'
import { type Image, layer, runInLayer } from './image.ts'
import { shell } from './machine.ts'
import { openArchives } from './packaged-services.ts'

export const REDIS_PACKAGES = ['redis-server', 'redis-tools']
export const POSTGRES_PACKAGES = ['libpq5', 'postgresql-15', 'postgresql-client-15']
const SERVERS = [...REDIS_PACKAGES, ...POSTGRES_PACKAGES, 'nats-server']
const REPOSITORY = 'srv/repository'
/** The program of the next Debian release, as a path on the hosts' disk. */
export const NEWER_NATS = 'srv/newer/usr/sbin/nats-server'

export const MARIADB_PACKAGES = [
  'libmariadb3',
  'mariadb-client',
  'mariadb-client-core',
  'mariadb-common',
  'mariadb-server',
  'mariadb-server-core'
]
export const ZOOKEEPER_PACKAGES = ['libzookeeper-java', 'zookeeper', 'zookeeperd']
/** The suffix of the version that the repository adds to a package of which Debian has only one. */
export const REBUILT = '+rebuilt1'

interface ServerLayer {
  name: string
  title: string
  packages: readonly string[]
  /** The packages of which the repository has two versions. */
  updated: readonly string[]
  /** The packages of which Debian has one version. The repository also has the same files under a higher version. */
  rebuilt?: readonly string[]
  /** The units, which must not start before a run has configured them. */
  units: string
  addFiles?(target: string, work: string, base: string): Promise<void>
}

export const makeUnitImage = (image: Image, say: (line: string) => void): Promise<Image> =>
  addServers(image, say, {
    name: 'servers',
    title: 'Redis, PostgreSQL and NATS',
    packages: SERVERS,
    updated: [...REDIS_PACKAGES, ...POSTGRES_PACKAGES],
    units: 'redis-server nats-server postgresql',
    addFiles: addNewerNats
  })

export const makeClusterImage = (image: Image, say: (line: string) => void): Promise<Image> =>
  addServers(image, say, {
    name: 'clusters',
    title: 'MariaDB, Galera and ZooKeeper',
    packages: ['mariadb-server', 'zookeeperd'],
    updated: [...MARIADB_PACKAGES, ...ZOOKEEPER_PACKAGES],
    units: 'mariadb zookeeper'
  })

/** The update of `libssl3` is left for `host patch`. */
export const makePatroniImage = (image: Image, say: (line: string) => void): Promise<Image> =>
  addServers(image, say, {
    name: 'patroni',
    title: 'Patroni, PostgreSQL and etcd',
    packages: [...POSTGRES_PACKAGES, 'patroni', 'python3-etcd', 'etcd-server', 'etcd-client'],
    updated: [...POSTGRES_PACKAGES, 'libssl3'],
    rebuilt: ['etcd-server'],
    units: 'patroni etcd postgresql'
  })

export const makeRedmineImage = (image: Image, say: (line: string) => void): Promise<Image> =>
  addServers(image, say, {
    name: 'redmine',
    title: 'Redmine and MariaDB',
    packages: [...REDMINE_PACKAGES, 'mariadb-server'],
    updated: [],
    units: 'mariadb'
  })

export const makeDatabaseImage = (image: Image, say: (line: string) => void): Promise<Image> =>
  addServers(image, say, {
    name: 'database',
    title: 'PostgreSQL and its driver for Python',
    packages: [...POSTGRES_PACKAGES, 'python3-psycopg2'],
    updated: [],
    units: 'postgresql'
  })

export const makeWebImage = (image: Image, say: (line: string) => void): Promise<Image> =>
  addServers(image, say, {
    name: 'web',
    title: 'nginx and rsync',
    packages: ['nginx', 'rsync'],
    updated: [],
    units: 'nginx'
  })

async function addServers(image: Image, say: (line: string) => void, servers: ServerLayer): Promise<Image> {
  const base = image.bare[0]!
  const added = await layer(servers.name, [base, ...servers.packages], async (target) => {
    say(`downloading and installing ${servers.title} (first run only)`)
    const work = `${target}.work`
    try {
      await download(servers, join(target, REPOSITORY), work, base)
      await servers.addFiles?.(target, work, base)
      await install(servers, target, work, base)
    } finally {
      await rm(work, { recursive: true, force: true })
    }
  })
  return { ...image, bare: [added, base] }
}

async function addNewerNats(target: string, work: string, base: string): Promise<void> {
  const newer = join(target, 'srv/newer')
  const next = await openArchives('debian trixie', newer, join(work, 'next'), base)
  await next('download', 'nats-server')
  await shell(`cd ${newer}`, 'dpkg --extract *.deb .', 'rm *.deb')
}

async function download(servers: ServerLayer, repository: string, work: string, base: string): Promise<void> {
  const { packages, updated, rebuilt = [] } = servers
  const main = await openArchives('debian bookworm', repository, join(work, 'main'), base)
  await main('install', '--download-only', '--no-install-recommends', ...packages)
  if (updated.length > 0) {
    // The base may already have the newer version.
    await main('download', ...updated.map((name) => `${name}/bookworm`))
    const security = await openArchives('debian-security bookworm-security', repository, join(work, 'security'), base)
    await security('download', ...updated)
  }
  for (const name of rebuilt)
    await shell(
      `dpkg-deb --raw-extract ${repository}/${name}_*.deb ${work}/${name}`,
      `sed -i '/^Version:/s/$/${REBUILT}/' ${work}/${name}/DEBIAN/control`,
      `dpkg-deb -Zgzip -z1 --build ${work}/${name} ${repository}`
    )
  const stanzas: string[] = []
  for (const name of (await readdir(repository)).filter((one) => one.endsWith('.deb'))) {
    const bytes = await readFile(join(repository, name))
    const hash = createHash('sha256').update(bytes).digest('hex')
    const fields = await shell(`dpkg-deb --field '${join(repository, name)}'`)
    stanzas.push(`${fields}\nFilename: ./${name}\nSize: ${bytes.length}\nSHA256: ${hash}\n`)
  }
  await writeFile(join(repository, 'Packages'), stanzas.join('\n'))
}

/** Installs the packages without starting any server. */
async function install(servers: ServerLayer, target: string, work: string, base: string): Promise<void> {
  const twice = [...servers.updated, ...(servers.rebuilt ?? [])]
  const inside = [
    `echo 'deb [trusted=yes] file:/${REPOSITORY} ./' >/etc/apt/sources.list`,
    `printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d`,
    'chmod 755 / /usr/sbin/policy-rc.d',
    'apt-get update -qq',
    // Either archive may have the older version, which apt lists last.
    `older=$(apt-cache madison ${twice.join(' ')} | awk '{ last[$1] = $3 } END { for (name in last) print name "=" last[name] }')`,
    `apt-get install -qq --yes --no-install-recommends --allow-downgrades -o Dpkg::Options::=--force-unsafe-io $older ${servers.packages.filter((name) => !twice.includes(name)).join(' ')}`,
    'rm /usr/sbin/policy-rc.d',
    `systemctl disable ${servers.units}`
  ]
  await runInLayer(inside.join('\n'), target, work, base)
}
