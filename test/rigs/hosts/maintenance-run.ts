/**
 * `scripts/hosts --on maintenance`: planned stops of a three-member etcd cluster, under a client that never retries. At no time may
 * two members be down, and no acknowledged write may be lost.
 */
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CLIENT_PORT, EtcdWatch, METRICS_PORT } from './etcd-watch.ts'
import { shell } from './machine.ts'
import { commandsUnder, type Order } from './site.ts'
import { prints, SshHosts } from './ssh-hosts.ts'
import { formatVerdict } from './verdict.ts'

const HOSTS = ['shop-1', 'shop-2', 'shop-3']
const METRICS = `http://127.0.0.1:${METRICS_PORT}`

const RECIPE = {
  command: ['/usr/local/bin/etcd', '--data-dir', 'data', '--listen-metrics-urls', `http://0.0.0.0:${METRICS_PORT}`],
  environment: { file: '/etc/etcd/etcd.env', names: ['ETCD_NAME', 'ETCD_CERT_FILE'] },
  ready: `curl -sS ${METRICS}/health | grep '"health":"true"'`,
  leader: `curl -sS ${METRICS}/metrics | grep -x 'etcd_server_is_leader 1'`,
  minReady: '3s'
}
const UPGRADE = `import { defineUpgrade } from 'upstart-peer'

const Etcd = { server: ${JSON.stringify(RECIPE)}, needs: { files: ['/etc/etcd'] } }
export default defineUpgrade({ version: 1, description: 'etcd', classes: { Etcd } })
`

const environmentOf = (host: string): string => `ETCD_NAME=${host}
ETCD_INITIAL_CLUSTER=${HOSTS.map((one) => `${one}=http://${one}:2380`).join(',')}
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://${host}:2380
ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380
ETCD_ADVERTISE_CLIENT_URLS=https://${host}:${CLIENT_PORT}
ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:${CLIENT_PORT}
ETCD_CERT_FILE=/etc/etcd/old.crt
ETCD_KEY_FILE=/etc/etcd/old.key
`

const servesCertificate = (name: string) => (host: string) =>
  `curl --fail --silent --show-error --cacert ${name}.crt https://${host}:${CLIENT_PORT}/version`
const bootIdOf = (host: string): string => `$(ssh root@${host} cat /proc/sys/kernel/random/boot_id)`
const MAINTAIN = `upstart maintain -- sh -c 'systemctl stop upstart-peer && sleep 3 && systemctl start upstart-peer'`

/** For each planned stop, its commands and the number of members that it stops. */
const stopsOf = (): { title: string; stops: number; commands: string[] }[] => [
  {
    title: 'Replace the certificate',
    stops: 3,
    commands: [
      ...HOSTS.map(servesCertificate('old')),
      ...HOSTS.map((host) => `ssh root@${host} sed -i s/old/new/ /etc/etcd/etcd.env`),
      'upstart restart Etcd',
      ...HOSTS.map(servesCertificate('new'))
    ]
  },
  {
    title: 'Reboot all hosts',
    stops: 3,
    commands: [
      `before=(${HOSTS.map(bootIdOf).join(' ')})`,
      ...commandsUnder('Reboot hosts'),
      ...HOSTS.map((host, at) => `test "${bootIdOf(host)}" != "\${before[${at}]}"`)
    ]
  },
  {
    title: 'Maintain two hosts at the same moment',
    stops: 2,
    commands: [`ssh root@shop-1 "${MAINTAIN}" & first=$!`, `ssh root@shop-2 "${MAINTAIN}"`, 'wait $first']
  },
  {
    title: 'Change a setting that needs a restart',
    stops: 3,
    commands: [prints('upstart host set relay=false', '; restarted shop-')]
  }
]

export class MaintenanceRun {
  readonly #directory: string
  readonly #say: (line: string) => void
  readonly #hosts: SshHosts
  readonly #isJson: boolean

  constructor(directory: string, { image, json }: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#say = say
    this.#isJson = json
    this.#hosts = new SshHosts(directory, HOSTS, image, say)
  }

  /** @returns whether the quorum was never lost, and every acknowledged write can be read @throws Error if a command fails */
  async run(): Promise<boolean> {
    const hosts = this.#hosts
    await hosts.boot()
    const ca = await this.#installEtcd()
    const archive = join(this.#directory, 'fleet/upstart-peer.tar.gz')
    await hosts.type('Set up the cluster', [
      'upstart fleet new shop',
      `upstart host add ${HOSTS.map((host) => `root@${host}`).join(' ')} --archive ${archive} --set allow=network --set allow=/etc/etcd`,
      'upstart deploy etcd'
    ])
    const watch = new EtcdWatch(HOSTS, ca)
    const lines: string[] = []
    let held = true
    for (const { title, stops, commands } of stopsOf()) {
      await hosts.type(title, commands)
      const { acknowledged, failed, stopped, mostDown } = watch.takeReport()
      held &&= stopped.length === stops && mostDown === 1 && acknowledged > 0
      lines.push(
        `${title}: ${stopped.join(', ') || 'no member'} stopped, at most ${mostDown} at a time; ${failed} of ${acknowledged + failed} writes failed`
      )
      this.#say(lines.at(-1)!)
    }
    const { acknowledged, lost } = await watch.finish()
    held &&= lost.length === 0
    lines.push(`${lost.length} of ${acknowledged} acknowledged writes were lost`)
    this.#say(`\n${formatVerdict(held)}\n${lines.join('\n')}`)
    if (this.#isJson) this.#say(JSON.stringify({ held, on: 'maintenance', acknowledged, lostWrites: lost.length }))
    return held
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  /** Puts etcd, its settings and two certificates on each host, and writes the recipe. @returns both certificates */
  async #installEtcd(): Promise<Buffer> {
    const { home, machines } = this.#hosts
    const names = `subjectAltName=${HOSTS.map((host) => `DNS:${host}`).join(',')}`
    const key = '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    for (const name of ['old', 'new'])
      await shell(
        `cd ${home}`,
        `openssl req -x509 ${key} -subj /CN=${name} -addext ${names} -keyout ${name}.key -out ${name}.crt`
      )
    for (const { name, disk } of machines) {
      await copyFile(join(this.#directory, 'etcd'), join(disk, 'usr/local/bin/etcd'))
      await shell(`install -D -m 0644 -t ${disk}/etc/etcd ${home}/*.crt ${home}/*.key`)
      await writeFile(join(disk, 'etc/etcd/etcd.env'), environmentOf(name))
    }
    await mkdir(join(home, 'etcd/v1'), { recursive: true })
    await writeFile(join(home, 'package.json'), '{ "type": "module" }\n')
    await writeFile(join(home, 'etcd/v1/upgrade.ts'), UPGRADE)
    return Buffer.concat([await readFile(join(home, 'old.crt')), await readFile(join(home, 'new.crt'))])
  }
}
