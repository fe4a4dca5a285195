/** Implements `recover` (SPEC L57): it chooses the host and the state, and lists the earlier states unless it is told to do more. */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import { advise, type Remedy } from '../../../src/remedy.ts'
import { formatTime } from '../../../src/schedule/duration.ts'
import { MAX_ITEMS, type Selection, selectionSchema } from '../../../src/statements/recovery-order.ts'
import { findFormatObstacle, type HostStates, labelOf } from '../../peer/status/applications/recovery-report.ts'
import { peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { withNextSteps } from '../authoring/next-steps.ts'
import type { Invocation } from '../command.ts'
import { type Answer, printMessage, type Terminal, withNotes } from '../command-output.ts'
import { askDirectly, type ConnectionOptions, withConnection } from '../connection.ts'
import { conflict, readSigners, type SigningOptions } from '../options.ts'
import { findObject } from '../rollout/remove.ts'
import { download } from './download.ts'
import { listLacks, toJson } from './lack-lines.ts'
import { putBack } from './put-back.ts'
import { chooseHost, type KeptState, RecoveryHost } from './recovery-host.ts'

export interface RecoverOptions
  extends ConnectionOptions,
    SigningOptions,
    Pick<Selection, 'overwrite' | 'ids' | 'migrations' | 'unchangedSince' | 'damagedBy'> {
  host?: string
  from?: string
  only?: string[]
  renamed?: string[]
  out?: string
  yes?: boolean
  for: number
}

export async function recover(invocation: Invocation, service: string, options: RecoverOptions): Promise<Answer> {
  const { connect, context, terminal } = invocation
  checkOptions(options)
  const signers = await readSigners({
    ...options,
    sign: [...(options.sign ?? []), ...(context?.keysOf('operator') ?? [])]
  })
  const [status, trust] = await withConnection(connect, options, (one) => Promise.all([one.status(), one.trust()]))
  const object = findObject(status, service)
  const chosen = await chooseHost(status, object, options.host)
  return await askDirectly(status, chosen.peer, options, async (control, client) => {
    const argument = peerArgument(status, chosen.peer)
    const host = new RecoveryHost({ control, client, trust, signers, host: chosen, argument, object, service })
    const described = await host.describe()
    const answer = await act(host, described, options, terminal)
    return { ...answer, json: { object, peer: host.peer, ...answer.json } }
  })
}

function checkOptions({ from, only, out, overwrite, unchangedSince, damagedBy, ids }: RecoverOptions): void {
  const need = (flag: string, other: string): never => {
    throw new Refusal('Usage', `${flag} needs ${other}`, {
      fix: `run the command without ${flag} to see the states and their items`
    })
  }
  if (out !== undefined && only !== undefined)
    throw conflict('--out downloads the whole state, and --only puts a part back')
  if (from === undefined && (only ?? out) !== undefined) need(out === undefined ? '--only' : '--out', '--from')
  for (const [flag, value] of Object.entries({
    '--overwrite': overwrite,
    '--unchanged-since': unchangedSince,
    '--damaged-by': damagedBy,
    '--ids': ids
  }))
    if (value !== undefined && only === undefined) need(flag, '--only')
}

async function act(
  host: RecoveryHost,
  described: HostStates,
  options: RecoverOptions,
  terminal: Terminal
): Promise<Answer> {
  const { states, refusal } = described
  const isLocal = options.out === undefined
  if (refusal !== undefined && (isLocal || states.length === 0))
    throw new Refusal('NoKeptData', refusal.problem, refusal)
  checkOutside(host, described, options.only ?? [])
  if (states.length === 0)
    throw new Refusal('NoKeptData', `${host.name} keeps no earlier state of ${host.object}`, {
      fix: 'restore a backup'
    })
  if (options.from === undefined) return await list(host, described, states.toReversed(), options, terminal)
  const state = host.findState('--from', options.from, states)
  if (options.out !== undefined) return await download(host, described, state, options.out, terminal)
  if (options.only === undefined) return await list(host, described, [state], options, terminal)
  return await putBack(host, described, select(host, described, state, options), options, terminal)
}

const RESTORE_DATABASE = "restore the database's own backup next to it, and copy the rows from there"
const RESTORE_VOLUME = "restore the files from the volume's own backup"

/** @throws Refusal if the operator is looking for data that the peer does not hold */
function checkOutside({ object }: RecoveryHost, { outside }: HostStates, only: readonly string[]): void {
  const isNamed = (volume: string): boolean => only.some((item) => `${item}/`.startsWith(`${volume}/`))
  const volume = outside.volumes.find(isNamed)
  if (volume !== undefined)
    throw new Refusal('NoKeptData', `${volume} is a volume, of which no host keeps earlier states`, {
      fix: RESTORE_VOLUME
    })
  if (outside.hasData) return
  throw new Refusal(
    'NoKeptData',
    `${object} has no "data" in its service file, so no host keeps earlier states of it`,
    {
      fix: outside.volumes.length > 0 && !outside.hasDatabase ? RESTORE_VOLUME : RESTORE_DATABASE
    }
  )
}

/** @throws Refusal Usage */
function select(
  host: RecoveryHost,
  { states, version }: HostStates,
  state: KeptState,
  options: RecoverOptions
): Selection {
  const { only = [], damagedBy, ids, migrations } = options
  const overwrite = damagedBy === undefined ? options.overwrite : true
  if (damagedBy !== undefined && (damagedBy <= state.version || damagedBy > version))
    throw new Refusal('Usage', `version ${damagedBy} does not lie between that state and the present`, {
      fix: 'name the intact state with --from, and a later version with --damaged-by'
    })
  const since =
    options.unchangedSince === undefined
      ? undefined
      : host.findState('--unchanged-since', options.unchangedSince, states)
  if (since !== undefined && states.indexOf(since) <= states.indexOf(state))
    throw new Refusal('Usage', 'the state of --unchanged-since is not later than that of --from', {
      fix: 'name the intact state with --from, and a damaged one with --unchanged-since'
    })
  const renamed = options.renamed?.map((one) => {
    const [, old, present] = /^([^=]+)=(.+)$/s.exec(one) ?? []
    if (old === undefined)
      throw new Refusal('Usage', `--renamed ${one} is not OLD=NEW`, { fix: "write it as in 'notes text=body'" })
    // The new name of a column may repeat its table.
    return [old, present!.replace(/^(\S+) /, (word, table) => (old.startsWith(`${table} `) ? '' : word))]
  })
  const fields = {
    state: state.name,
    only,
    overwrite,
    damagedBy,
    ids,
    migrations,
    renamed,
    unchangedSince: since?.name
  }
  const parsed = selectionSchema.safeParse(
    Object.fromEntries(Object.entries(fields).filter(([, one]) => one !== undefined))
  )
  if (parsed.success) return parsed.data
  throw new Refusal(
    'Usage',
    `--only and --renamed each take at most ${MAX_ITEMS} items, and none that is empty, is very long or contains ".."`,
    {
      fix: 'name a directory, a prefix or a pattern with "*", or recover in several steps'
    }
  )
}

function describeState({ version, kind, stoppedAt, until }: KeptState, label: string): string {
  const origin =
    kind === 'replaced' ? '' : kind === 'seen' ? ', which was never the current one' : ', which a restore gave up'
  const end = until === undefined ? 'it is discarded' : formatTime(1000 * until)
  return `--from ${label}: the data of version ${version} at ${formatTime(stoppedAt)}${origin}, kept until ${end}`
}

async function list(
  host: RecoveryHost,
  described: HostStates,
  some: readonly KeptState[],
  options: RecoverOptions,
  terminal: Terminal
): Promise<Answer> {
  const { states, version, outside, last } = described
  printMessage(
    terminal,
    `comparing ${formatCount(some.length, 'earlier state')} with version ${version} on ${host.name}`
  )
  const lines: string[] = []
  const listed: object[] = []
  for (const state of some) {
    const from = labelOf(state, states)
    const selection = select(host, described, state, options)
    const survey = await host.survey(selection).catch(toRefusal)
    lines.push(describeState(state, from))
    if (survey instanceof Refusal) {
      if (survey.code !== 'NoKeptData') throw survey
      lines.push(`  ${survey.message}`)
      listed.push({ ...state, from, failure: survey.message })
      continue
    }
    const doubt = findFormatObstacle(survey, selection)
    lines.push(...listLacks(survey.lacks, some.length === 1), ...survey.skipped.map((one) => `  not compared: ${one}`))
    if (doubt !== undefined) lines.push(`  ${doubt}`)
    listed.push({ ...state, from, lacks: toJson(survey.lacks), skipped: survey.skipped })
  }
  const notes = [
    'what users have deleted or edited is listed too',
    ...(outside.hasDatabase ? [`the shared database is not kept; to repair it, ${RESTORE_DATABASE}`] : []),
    ...(last?.outcome === 'failed' ? [`the last recovery has failed: ${last.reason}`] : [])
  ]
  const from = some.length === 1 ? labelOf(some[0]!, states) : 'STATE'
  const next: Remedy = advise(
    'repair',
    'to see what would return, run',
    host.commandWith('--from', from, '--only', 'ITEM')
  )
  return withNextSteps(withNotes({ json: { states: listed }, text: lines.join('\n') }, notes), next)
}
