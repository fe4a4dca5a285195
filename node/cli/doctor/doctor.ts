/** Implements `doctor`, which finds problems with a peer or its host and suggests a fix for each. It changes nothing. */

import { Refusal } from '../../../src/errors.ts'
import { advise, ITS_HOST, option, step, upstart } from '../../../src/remedy.ts'
import { wrapped } from '../../base/os/text-layout.ts'
import { isOffAsAllowed } from '../../peer/status/report/absent-hosts.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus } from '../../peer/status/report/status.ts'
import { defineCommand } from '../command.ts'
import { type Answer, failureOf } from '../command-output.ts'
import {
  askEach,
  type Connect,
  type Connection,
  type ConnectionOptions,
  connected,
  withConnection
} from '../connection.ts'
import { AskedHostOption, dataOption, peerOption, readRoot, rootOption } from '../options.ts'
import { remedyLines } from '../remedy-text.ts'
import type { Clock } from './clocks.ts'
import type { Finding } from './finding.ts'
import type { Asked } from './peer-checks.ts'

/** The maximum number of neighbours whose clocks are compared with the peer's clock. */
const MAX_NEIGHBOURS = 5
/** The maximum number of unreachable members that the command tries to contact from this host. */
const MAX_UNREACHED = 3
const SILENT = [
  ...advise('inspect', 'find the cause', upstart`doctor`, ITS_HOST),
  option('repair', 'if the peer is running', step('open its port in the firewall'))
]
const MARKS = { good: 'ok  ', poor: 'look', bad: 'BAD ' } as const

interface DoctorOptions extends Partial<ConnectionOptions> {
  data?: string
  testNotification?: boolean
}

/** Fetches the status and estimates how far the peer's clock is ahead. It assumes that the response is half a round trip old. */
async function timedStatus(connection: Pick<Connection, 'status'>): Promise<Clock> {
  // The first request also has to open the connection, so it is not timed.
  await connection.status()
  const begun = Date.now()
  const status = await connection.status()
  return { status, aheadMs: Date.parse(status.at) - (begun + Date.now()) / 2 }
}

async function ask(connect: Connect, root: Uint8Array, peer: readonly string[], release: string): Promise<Asked> {
  const own = await connected(connect, root, peer, timedStatus)
  const others = own.status.peers.filter((one) => !one.self && !isGone(one))
  const waits = ({ objects }: PeerStatus) => Object.values(objects).some(({ why }) => why?.kind === 'permit')
  const near = others.filter((one) => one.connected).toSorted((a, b) => Number(waits(b)) - Number(waits(a)))
  const unreached = others
    .filter((one) => !one.connected && one.missed)
    .toSorted((a, b) => Number(isOffAsAllowed(a)) - Number(isOffAsAllowed(b)))
  const [neighbours, found] = await Promise.all([
    askEach(connect, root, near.slice(0, MAX_NEIGHBOURS), timedStatus),
    // If a member responds to this host, the member is running, and only the network path from the peer to the member is
    // broken.
    askEach(connect, root, unreached.slice(0, MAX_UNREACHED), (connection) => connection.status())
  ])
  return { own, neighbours, found, release }
}

/** Examines a running peer. @returns The findings, and the ID of the peer if it responded. */
async function findingsOfPeer(
  connect: Connect,
  { root, peer }: DoctorOptions,
  release: string
): Promise<{ findings: Finding[]; peer?: string }> {
  if (root === undefined)
    throw new Refusal('Usage', '--peer needs the root.json of the fleet: pass --root FILE (or set UPSTART_ROOT)')
  const { peerFindings } = await import('./peer-checks.ts')
  const rootBytes = await readRoot(root)
  let asked: Asked
  try {
    asked = await ask(connect, rootBytes, peer!, release)
  } catch (error) {
    const { name, message } = failureOf(error)
    // A usage error is not a finding about the peer.
    if (name === 'Usage') throw error
    const hasFix = error instanceof Refusal && name !== 'Unreachable' && error.fix !== undefined
    const [problem, fix] = hasFix ? [error.problem, error.remedy ?? error.fix!] : [message, SILENT]
    const { bad } = await import('./finding.ts')
    return { findings: [bad('answer', `${name}: ${problem}`, fix)] }
  }
  const { listenerFindings } = await import('./listener-checks.ts')
  const findings = await Promise.all([peerFindings(asked), listenerFindings(asked.own.status)])
  return { findings: findings.flat(), peer: asked.own.status.peer }
}

async function sendTest(connect: Connect, { root, peer, data }: DoctorOptions): Promise<Finding> {
  const { testNotification } = await import('./test-notification.ts')
  return await withConnection(connect, { root: root!, peer }, (connection) => testNotification(connection, data))
}

const isTrouble = ({ grade }: Finding): boolean => grade !== 'good'

function formatFindings(findings: readonly Finding[], columns: number): string {
  const width = Math.max(...findings.map(({ about }) => about.length))
  const indent = MARKS.good.length + width + 3
  const inColumn = (text: string): string => wrapped(text, columns - indent).replaceAll('\n', `\n${' '.repeat(indent)}`)
  const lines = findings.flatMap(({ about, grade, text, mend, remedy }) => {
    const line = `${MARKS[grade]} ${about.padEnd(width)}  ${inColumn(text)}`
    return mend === null
      ? [line]
      : [line, ...remedyLines(remedy ?? advise('repair', mend), columns, `${' '.repeat(indent)}fix: `)]
  })
  const count = (wanted: Finding['grade']): number => findings.filter(({ grade }) => grade === wanted).length
  const counts = [
    ...(count('bad') > 0 ? [`${count('bad')} to fix`] : []),
    ...(count('poor') > 0 ? [`${count('poor')} to look at`] : [])
  ]
  return [...lines, counts.join(', ') || 'nothing to fix'].join('\n')
}

export const doctorCommand = defineCommand<DoctorOptions>({
  name: 'doctor',
  summary: 'find problems with a peer and its host',
  description: 'find problems with a peer and its host, and suggest fixes',
  examples: {
    'doctor --data /var/lib/upstart-peer/data': 'examine this host and the data directory of a peer',
    'doctor --peer /ip4/10.0.0.7/tcp/4101/p2p/12D3KooW… --root root.json': 'examine a running peer'
  },
  answer: {
    findings: '`about`, `grade` (`good`, `poor`, `bad`), `text`, `mend` (the fix, or null), `remedy`? (the fix as data)'
  },
  asksAnyPeer: true,
  options: (command) =>
    command
      .addOption(new AskedHostOption('examine'))
      .addOption(dataOption())
      .addOption(rootOption())
      .addOption(peerOption())
      .option('--test-notification', 'make the peer send a test message to its "notify" URL'),
  run: async (options, _, { connect, terminal, release, context }): Promise<Answer> => {
    const { data, peer } = options
    const ofKeys = context === undefined ? [] : await (await import('./key-checks.ts')).keyFindings(context)
    if (data === undefined && peer === undefined && ofKeys.length === 0)
      throw new Refusal(
        'Usage',
        'no peer to examine: pass --data DIR for a peer on this host, --peer ADDRESS for a running peer, or both'
      )
    if (options.testNotification === true && peer === undefined)
      throw new Refusal('Usage', 'only a running peer can send a test message', { fix: 'also pass --peer ADDRESS' })
    const ofPeer = peer === undefined ? undefined : await findingsOfPeer(connect, options, release)
    const ofHost = data === undefined ? [] : await (await import('./host-checks.ts')).hostFindings(data, ofPeer?.peer)
    const { distinct } = await import('./finding.ts')
    const live = ofPeer?.findings ?? []
    const tested =
      ofPeer?.peer !== undefined && options.testNotification === true ? [await sendTest(connect, options)] : []
    // If both sides report on one subject, a problem in the live status wins, and otherwise the host's more detailed line.
    const kept = new Set(
      distinct([...tested, ...live.filter(isTrouble), ...ofHost, ...live.filter((one) => !isTrouble(one))])
    )
    const findings = [...ofKeys, ...[...ofHost, ...live, ...tested].filter((one) => kept.has(one))]
    const columns = terminal.columns?.() || Number.POSITIVE_INFINITY
    return {
      json: { findings },
      text: formatFindings(findings, columns),
      failed: findings.some(({ grade }) => grade === 'bad')
    }
  }
})
