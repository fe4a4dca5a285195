/** The ways in which the clients of one peer out of three can suffer, each with the advice that ends the problem (SPEC C50). */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, statfsSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { until } from '../../../../harness/fleet.ts'
import type { Defect, Host, ShopHosts } from '../shop-hosts.ts'

export const BOUND_MS = 300_000

export interface Row {
  what: string
  /** The index of the host whose clients suffer. */
  host: 1 | 2
  begin(shop: ShopHosts, host: Host): unknown
  /** The advice that `status` must print. `follow` gets its groups, so it can only use what was printed. */
  advice: RegExp
  follow(shop: ShopHosts, host: Host, printed: string[]): unknown
  /** The alerts that fire on the metrics of the two other peers. */
  alerts: string[]
  undecided?: string[]
  /** Whether the advice may concern the whole fleet. @default false */
  isOfVersion?: boolean
  /** Whether the clients of the host give up after two seconds. @default false */
  isImpatient?: boolean
  /**
   * Whether the long suite leaves this row to the recording and to the search. Another row follows the same advice on real peers, and
   * this row would add up to two minutes of waiting.
   * @default false
   */
  isOnlyReplayed?: boolean
  /** Whether the alarms of earlier rows must have been withdrawn, because they would change the advice or halt a roll-out. @default false */
  needsCalm?: boolean
}

/** Something on one host makes the service misbehave. Only the output of the service says what it is. */
const troubleOfHost = (what: string, defect: Defect, host: Row['host'], alerts: string[]): Row => ({
  what,
  host,
  begin: (_, { etc }) => writeFileSync(join(etc, 'trouble'), defect),
  advice: /^[^;]*(?:; )?see its output: upstart (logs Shop) --host (web-\d) /,
  async follow(shop, _, [command, name]) {
    const { data, etc } = shop.hosts.find((one) => one.name === name)!
    const output = await shop.succeed(...command!.split(' '), '--data', data, '--no-follow')
    const [, path] = /cannot work while (\S+) exists/.exec(output) ?? assert.fail(output)
    rmSync(path!.replace(shop.etc, etc))
  },
  alerts,
  needsCalm: true
})

const defectOfVersion = (what: string, defect: Defect, alerts: string[]): Row => ({
  what,
  host: 1,
  begin: (shop, canary) => shop.release(defect, canary),
  advice: /^roll back: upstart (undo)\b/,
  follow: (shop, _, [command]) => shop.succeed(command!, ...shop.signed, '-o', join(shop.directory, 'undo.upgrade')),
  alerts,
  isOfVersion: true,
  needsCalm: true
})

const listenAt = (shop: ShopHosts, host: Host, pinned: string): void =>
  shop.configure(host, { proxy: [`${pinned}=127.0.0.1:${host.port}`] })

/** The program that has taken a port. */
let squatter: Server | undefined
/** The program that fills a disk. */
let filler: NodeJS.Timeout | undefined

export function stopNuisances(): void {
  squatter?.close()
  clearInterval(filler)
}

const onlyReplayed = (row: Row): Row => ({ ...row, isOnlyReplayed: true })

/** The versions come first, because an incident of less than a minute becomes part of the baseline of its host. */
export const ROWS: Row[] = [
  defectOfVersion('the canary of a new version responds with status 500', 'fail', ['UpstartVersionUnwell']),
  onlyReplayed(defectOfVersion('the canary of a new version is slow', 'slow', ['UpstartVersionSlow'])),
  onlyReplayed(
    defectOfVersion('the canary of a new version crashes on every request', 'crash', ['UpstartVersionUnwell'])
  ),
  troubleOfHost('one host responds with status 500', 'fail', 1, ['UpstartVersionUnwell']),
  onlyReplayed({
    ...troubleOfHost('one host does not respond', 'hang', 2, ['UpstartVersionUnwell']),
    isImpatient: true
  }),
  onlyReplayed(troubleOfHost('one host is slow', 'slow', 1, ['UpstartVersionSlow'])),
  onlyReplayed(troubleOfHost('the service is in a crash loop on one host', 'crash', 2, ['UpstartVersionUnwell'])),
  {
    what: 'another program has the port of the clients',
    host: 1,
    begin: (shop, host) =>
      shop.restart(host, async () => {
        squatter = createServer((socket) => socket.destroy()).listen(host.port, '127.0.0.1')
        await once(squatter, 'listening')
      }),
    advice: /stop .* 127\.0\.0\.1:(\d+)/,
    follow(_, host, [port]) {
      assert.equal(Number(port), host.port)
      squatter!.close()
    },
    alerts: ['UpstartFault']
  },
  {
    what: 'a peer is restarted without the --allow that its service needs',
    host: 1,
    begin: (shop, host) => shop.restart(host, () => shop.configure(host, { allow: [] })),
    advice: /restart it with --allow (\S+)/,
    follow: (shop, host, [path]) => shop.restart(host, () => shop.configure(host, { allow: [path!] })),
    alerts: ['UpstartFault', 'UpstartVersionUnwell']
  },
  {
    what: 'a file that the service needs is missing on one host',
    host: 2,
    begin: (_, { etc }) => rmSync(join(etc, 'settings')),
    advice: /create ([^\s,]+).*restart the peer/,
    follow: (shop, host, [path]) => shop.restart(host, () => writeFileSync(path!.replace(shop.etc, host.etc), 'open')),
    alerts: ['UpstartFault', 'UpstartVersionUnwell']
  },
  {
    what: 'the disk of one host is full',
    host: 1,
    begin(_, { disk }) {
      const { bavail, bsize } = statfsSync(disk)
      const fill = (command: string) => spawnSync('sh', ['-c', command], { cwd: disk })
      fill(`fallocate -l ${bavail * bsize - 2 ** 20} rubbish`)
      // Like a runaway log it takes whatever becomes free, such as the reserve of the peer.
      filler = setInterval(() => fill('cat /dev/zero >> rubbish'), 1_000)
    },
    advice: /^on [^,]*, free /,
    follow(_, { disk }) {
      clearInterval(filler)
      rmSync(join(disk, 'rubbish'))
    },
    alerts: ['UpstartDisk'],
    // The peer reports its failing calls only if it has not had to write since.
    undecided: ['UpstartVersionUnwell']
  },
  {
    what: 'a host is dead',
    host: 2,
    begin: (shop, { daemon }) => shop.daemons.stop(daemon),
    advice: /^on the host of web-\d, start the peer again/,
    follow: (shop, { daemon }) => shop.daemons.restart(daemon),
    alerts: ['UpstartPeerUnreachable']
  },
  {
    what: 'a peer is frozen, and its ports stay open',
    host: 1,
    isImpatient: true,
    isOnlyReplayed: true,
    begin: (_, { daemon }) => daemon.process.kill('SIGSTOP'),
    advice: /^on the host of web-\d, restart the peer, because its port accepts/,
    async follow(shop, { daemon }) {
      await shop.daemons.stop(daemon)
      await shop.daemons.restart(daemon)
    },
    alerts: ['UpstartPeerUnreachable']
  },
  {
    what: 'a listener names a version that the fleet does not have',
    host: 2,
    begin: (shop, host) => listenAt(shop, host, 'Shop@99'),
    advice: /write (Shop@\d+) /,
    follow: (shop, host, [pinned]) => listenAt(shop, host, pinned!),
    alerts: ['UpstartFault']
  },
  {
    what: 'the version that the clients of one host call is retired by force',
    host: 2,
    needsCalm: true,
    async begin(shop, host) {
      const version = await shop.release(null)
      await shop.succeed('wait', `${version}`, ...shop.fleet)
      for (const other of shop.hosts.filter((one) => one !== host)) listenAt(shop, other, `Shop@${version}`)
      const retire = ['retire', `${version - 1}`, ...shop.signed]
      const isNeededThereOnly = async () =>
        new RegExp(`is still needed: --proxy Shop@\\d+ of ${host.name} \\S+ had clients`).test(
          await shop.succeed('status', '--verbose', ...shop.fleet)
        )
      await until('only one listener needs the old version', isNeededThereOnly, BOUND_MS)
      const refused = await shop.upstart(...retire, '--json')
      assert.match(refused.text, /StillNeeded/)
      assert.match(await shop.succeed(...retire, '--force'), /note: .*Shop@1[\s\S]*note: .*known caller/)
    },
    advice: /write (Shop@\d+) /,
    follow: (shop, host, [pinned]) => listenAt(shop, host, pinned!),
    alerts: ['UpstartFault']
  }
]
