/** Implements `upstart adopt` (SPEC Z). It builds a plan from the options, or resumes an earlier run from its journal. */

import { existsSync, realpathSync, statSync } from 'node:fs'
import { relative, sep } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { sayBytes, shortPeer } from '../../../src/format.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { quoted } from '../../../src/shell-words.ts'
import type { Source } from '../../base/files/mirror.ts'
import { removeTreeSync } from '../../base/files/removed-trees.ts'
import { addressesOf, addressesOn, isPortTaken } from '../../base/os/listening-ports.ts'
import { pinnedOf } from '../../peer/config/http-address.ts'
import { asPeer, directoryOf } from '../../peer/store/adoption-directory.ts'
import {
  checkTrial,
  type Outcome,
  type Plan,
  ServiceAdoption,
  type ServiceAdoptionInit,
  type TrialReach
} from '../../platform/adoption/adoption.ts'
import { checkLeftBehind, compareWithData, fromFlag, pickData } from '../../platform/adoption/application-sources.ts'
import { ClientHold } from '../../platform/adoption/client-hold.ts'
import { type Journal, type KnownJournal, lockAdoption, readJournal } from '../../platform/adoption/journal.ts'
import { describeProbes, readAddresses } from '../../platform/adoption/old-addresses.ts'
import { OldServer, usersOf } from '../../platform/adoption/old-server.ts'
import { type Commands, checkVisible, processesOfUnit } from '../../platform/adoption/old-service.ts'
import { replacesSymlink, surveySources } from '../../platform/adoption/outward-symlinks.ts'
import { askPeer, type View } from '../../platform/adoption/peer-requests.ts'
import { checkPort } from '../../platform/adoption/preconditions.ts'
import { planUnit } from '../../platform/adoption/systemd.ts'
import { type Answer, noteLines, printMessage, type Terminal } from '../command-output.ts'
import { checkHostNames } from './adopt-host-names.ts'

export interface AdoptOptions extends Partial<Commands> {
  data: string
  from?: string[]
  keepSymlink?: string[]
  unit?: string
  port?: number
  atMost?: number
  hold?: number
  trial: TrialReach
  eachHost?: boolean
  dryRun?: boolean
  undo?: boolean
  discardFuture?: boolean
  empty?: boolean
  stopped?: boolean
  json?: boolean
}

/** How long to wait for an upgrade to become installable once the peer has received it. */
const READY_MS = 15_000
const READY_POLL_MS = 250
/** The upper limit for `--hold`. Linux abandons a connection attempt after two minutes, and most clients time out sooner. */
const MAX_HOLD_MS = 30_000

const COMMANDS = ['stop', 'disable', 'enable', 'start'] as const

type ServicePlan = Pick<Journal, 'commands' | 'unit'> & { notes: string[] }

/**
 * Determines the commands that stop, disable, enable and start the service.
 * @param last The journal of an earlier run. The options override its commands.
 * @param isUnderWay Whether the unit may already have been stopped. If so, only the journal records what was active before.
 */
async function readCommands(options: AdoptOptions, last?: Journal, isUnderWay = false): Promise<ServicePlan> {
  const named = options.unit === undefined ? undefined : await planUnit(options.unit)
  const isKnown = named === undefined || (isUnderWay && named.unit === last?.unit)
  const { commands, notes = [], unit } = isKnown ? { ...last, notes: named?.notes } : named
  const all: Partial<Commands> = { ...commands }
  for (const name of COMMANDS) all[name] = options[name] ?? all[name]
  const missing = COMMANDS.filter((name) => all[name] === undefined).map((name) => `--${name} COMMAND`)
  if (missing.length > 0)
    throw new Refusal('Usage', 'it is not known how to stop the service, and how to start it again after a failure', {
      fix: `pass --unit NAME for a systemd service, or --stopped if no service runs on this host. Otherwise add ${missing.join(' ')}, with "true" for a step that the service does not need`
    })
  // Earlier builds ran `systemctl disable`, which removes the symlinks that start the unit, so they have to be recreated.
  if (named !== undefined && last?.commands.disable === `systemctl disable ${options.unit}`)
    all.enable = `systemctl enable ${named.unit} && ${all.enable}`
  return { commands: all as Commands, notes, ...(unit === undefined ? {} : { unit }) }
}

/** Parses the `--from` options: a DIR, or PATH=NAME pairs if the data is stored in several places. */
function readSources(data: string, texts: readonly string[] | undefined): Source[] {
  if (texts === undefined)
    throw new Refusal('Usage', '--from DIR is missing', {
      fix: "specify the directory that contains the service's data"
    })
  const sources = texts.map((text): Source => {
    const [, path = text, name = ''] = existsSync(text) ? [] : (/^(.+)=([^=]+)$/.exec(text) ?? [])
    if (!existsSync(path))
      throw new Refusal('Usage', `--from ${text}: there is no ${path}`, { fix: "pass the path of the service's data" })
    if (name !== '' && name.split('/').some((word) => ['', '.', '..'].includes(word)))
      throw new Refusal(
        'Usage',
        `--from ${text}: the name must be a relative path inside the state directory, such as data/notes.db`
      )
    return { path: realpathSync(path), name }
  })
  const whole = sources.find(({ name }) => name === '')
  const isApart = (one: Source): boolean => one !== whole && !replacesSymlink(one, whole!)
  if (whole !== undefined && (sources.some(isApart) || !statSync(whole.path).isDirectory()))
    throw new Refusal(
      'Usage',
      `--from ${whole.path}: this path needs a name; write --from ${whole.path}=NAME, where NAME is the path that the service expects`
    )
  const own = realpathSync(data) + sep
  const around = sources.find(({ path }) => own.startsWith(path + sep) || (path + sep).startsWith(own))
  if (around !== undefined)
    throw new Refusal('Usage', `--from ${around.path} overlaps the peer's data directory`, {
      fix: 'move one of them'
    })
  checkSeparate(sources)
  return sources
}

/** Returns the path of `place` relative to `other`, or undefined if `place` is not inside `other`. */
function within(place: string, other: string): string | undefined {
  const way = relative(`/${other}`, `/${place}`)
  return way === '..' || way.startsWith('../') ? undefined : way
}

/**
 * Rejects sources that would copy one file to two destinations, or two files to one destination. In both cases one copy would
 * overwrite the other.
 * @throws Refusal
 */
function checkSeparate(sources: readonly Source[]): void {
  for (const one of sources)
    for (const other of sources) {
      if (one === other || within(one.path, other.path) === within(one.name, other.name)) continue
      if (replacesSymlink(one, other)) continue
      const flags = `--from ${quoted(`${other.path}=${other.name}`)} and --from ${quoted(`${one.path}=${one.name}`)}`
      throw new Refusal('Usage', `${flags} overlap, so one copy would overwrite the other`, {
        fix: 'pass each path only once, with the name that the program uses'
      })
    }
}

/**
 * Returns the port that clients use. This is either the server's port or the port of the `--proxy` listener that takes over
 * from the service.
 */
function readPort(name: string, given: number | undefined, { listeners, server, isHttp }: View): number | null {
  if (server !== undefined) return given ?? server.ports[0]?.[0] ?? null
  const ports = listeners.flatMap(({ value }) => {
    const { place } = pinnedOf(value)!
    return 'port' in place ? [place.port] : []
  })
  if (given === undefined) return ports[0] ?? null
  // Without a listener, the peer copies the listen addresses from the service, so the service has to be running.
  if (ports.includes(given) || (isHttp && addressesOn(given).length > 0)) return given
  throw new Refusal('Usage', `the peer has no listener for port ${given}`, {
    fix: `restart it with --proxy ${name}@1=HOST:${given}`
  })
}

/**
 * Detects the port of the service if neither the options nor the peer specify it.
 * @throws Refusal if the service listens on several ports.
 */
function findPort(
  { isHttp, listeners, version }: View,
  sources: readonly Source[],
  unit: string | undefined
): number | undefined {
  if (!isHttp || listeners.length > 0 || version > 0) return undefined
  const processes = unit === undefined ? usersOf(sources.map(({ path }) => path)) : processesOfUnit(unit)
  const ports = [...new Set(addressesOf(processes).map(({ port }) => port))]
  if (ports.length <= 1) return ports[0]
  throw new Refusal('Usage', `the service listens on ports ${ports.join(', ')}, but the peer can take over only one`, {
    fix: 'specify the port that its HTTP clients use with --port'
  })
}

/**
 * Waits until the peer has everything that it needs to install the class, except for the data. The upgrade may have been
 * injected only a moment ago.
 * @throws Refusal if the peer is not ready in time, or if another peer unexpectedly has data for the class.
 */
async function waitUntilInstallable(data: string, name: string, eachHost: boolean): Promise<void> {
  for (const end = performance.now() + READY_MS; ; await pause(READY_POLL_MS)) {
    const { ready, step, reason, others, server } = await askPeer(data, name, { order: 'look' })
    // Servers are exempt from this check, because every member of a cluster has its own data.
    if (others.length > 0 && !eachHost && server === undefined)
      throw new Refusal('Usage', `${others.map(shortPeer).join(', ')} already has data for ${name}`, {
        fix: 'if each host runs its own instance of the service, add --each-host; otherwise limit the services of that peer with "upstart host set HOST service=NAME", or with --service if you start it by hand'
      })
    // An interrupted run may have left the object prepared.
    if (ready || step === 'prepared') return
    if (performance.now() > end)
      throw new Refusal('Usage', `${name} cannot be installed yet: ${reason}`, {
        fix: 'run the command again once that is resolved'
      })
  }
}

function planText(
  name: string,
  { sources, port, commands, hasNoService }: Plan,
  notes: readonly string[],
  { trial, hold }: AdoptOptions,
  isServer: boolean
): string {
  const copy = `copy ${sources.map(({ path }) => path).join(', ')}`
  if (hasNoService === true) return [`1. ${copy}`, `2. start ${name} on the copy`, ...noteLines(notes)].join('\n')
  const { stop, disable, enable, start } = commands
  const [tried, ...last] = isServer
    ? [
        `check the files of ${name} on the copy, and run its "check" command; the server itself is not started`,
        `copy what has changed, check it again, and commit; after this step, only --undo can give the data back to the service`,
        `start ${name}, and report whether it is ready`
      ]
    : [
        `start ${name} on the copy, as a trial while the service keeps running`,
        `open ${port === null ? 'its listeners' : `port ${port}`}, where requests wait`,
        `copy what has changed, start ${name} on it, and serve requests once it is healthy`
      ]
  const steps = [
    `${copy} while the service runs`,
    ...(trial === 'none' ? [] : [tried]),
    ...(isServer ? [] : [`unpack the files of ${name}`]),
    `run: ${disable}`,
    ...(hold === undefined ? [] : [`make clients wait, and let the service drain for ${formatDuration(hold)}`]),
    `run: ${stop}`,
    `wait until ${port === null ? '' : `port ${port} is free and `}no process has its files open`,
    ...last
  ]
  const back = `to revert, after a failed step or with --undo: ${enable}; ${start}`
  return [...steps.map((step, at) => `${at + 1}. ${step}`), back, ...noteLines(notes)].join('\n')
}

function outcomeText(done: string, { pauseMs, bytes, changedBytes, notes, server }: Outcome): string {
  const pause = `the pause took ${formatDuration(Math.round(pauseMs / 100) * 100)}${server === undefined ? '' : ' until the server started'}`
  const text = `${done}; ${pause}, with ${sayBytes(changedBytes)} of ${sayBytes(bytes)} to copy`
  return [text, ...noteLines(notes)].join('\n')
}

/** The context of one run of the command. */
interface Run {
  name: string
  options: AdoptOptions
  /** The state of the class, as reported by the peer. */
  view: View
  begin(plan: Plan): ServiceAdoption
  say(text: string): void
  ask: Terminal['ask']
}

export async function adopt(name: string, options: AdoptOptions, terminal: Terminal): Promise<Answer> {
  const { data, atMost = null } = options
  const lock = lockAdoption(data, name)
  let hold: ServiceAdoptionInit['hold']
  try {
    const known = readJournal(data, name)
    const journal = known?.journal
    const view = await waitForUpgrade(data, name, await askPeer(data, name, { order: 'look' }), options)
    const isServer = view.server !== undefined
    if (isServer && options.trial === 'network')
      throw new Refusal(
        'Usage',
        `--trial network: ${name} is a server, and a trial copy must never contact the other members`,
        {
          fix: 'omit --trial'
        }
      )
    const say = (text: string): void => printMessage(terminal, text)
    hold = await prepareHold(name, options, view, journal)
    const init = { data, name, atMostMs: atMost, trial: options.trial, isServer, hold, say }
    const begin = (plan: Plan) => new ServiceAdoption({ ...init, plan })
    const isQuiet = options.dryRun === true || options.json === true
    const run = { name, options, view, begin, say, ask: isQuiet ? undefined : terminal.ask?.bind(terminal) }
    const isUnderWay = journal !== undefined && journal.step !== 'copying'
    if (options.empty === true) return await beginEmpty(run, isUnderWay)
    if (isUnderWay) return await resume(run, await readResumedJournal(run, known!))
    if (view.version > 0 && view.step !== 'awaited') return await resumeWithoutJournal(run)
    return await beginAdoption(run, known?.isForeign === true ? undefined : journal)
  } finally {
    await hold?.clients.release()
    lock.close()
  }
}

/** Waits until the peer has received the upgrade that defines the class. Only the upgrade says whether the class is a server. */
async function waitForUpgrade(data: string, name: string, first: View, options: AdoptOptions): Promise<View> {
  if (first.isKnown || options.empty === true || options.undo === true || options.dryRun === true) return first
  await waitUntilInstallable(data, name, true)
  return await askPeer(data, name, { order: 'look' })
}

/**
 * Prepares `--hold`, which makes clients wait during the handover.
 * @throws Refusal if clients cannot be held, before anything has been changed.
 */
async function prepareHold(
  name: string,
  { hold: ms, port: given, empty, atMost }: AdoptOptions,
  view: View,
  journal: Journal | undefined
): Promise<ServiceAdoptionInit['hold']> {
  if (ms === undefined) return undefined
  const isSettled = journal !== undefined && journal.step !== 'copying'
  const port = isSettled ? journal.port : readPort(name, given ?? journal?.port ?? undefined, view)
  if (port === null || empty === true)
    throw new Refusal('Usage', '--hold applies only if the peer takes over a port of the service', {
      fix: view.server === undefined ? 'omit --hold' : 'specify the port that its clients use with --port'
    })
  if (ms > MAX_HOLD_MS)
    throw new Refusal('Usage', `--hold ${formatDuration(ms)}: clients would time out`, {
      fix: `use at most ${formatDuration(MAX_HOLD_MS)}`
    })
  if (atMost !== undefined && 2 * ms >= atMost)
    throw new Refusal('Usage', 'clients may wait twice as long as --hold, which is more than --at-most allows', {
      fix: 'increase --at-most or decrease --hold'
    })
  return { clients: await ClientHold.prepare(port), ms }
}

const buildAnswer = ({ name, view }: Run, state: string, text: string, more: object = {}): Answer => ({
  json: { class: name, peer: view.peer, state, ...more },
  text
})

async function beginEmpty(run: Run, isUnderWay: boolean): Promise<Answer> {
  const { name, options } = run
  if (isUnderWay)
    throw new Refusal('Usage', `${name} has adopted the data of a service, or is in the process of doing so`, {
      fix: 'revert the adoption with --undo first'
    })
  await askPeer(options.data, name, { order: 'begin-empty' })
  // The peer no longer handles adoption requests for this class, so the directory can be removed.
  asPeer(options.data, (at) => removeTreeSync(directoryOf(at, name)))
  return buildAnswer(run, 'empty', `${name} starts without data on this peer`)
}

/** Starts a new adoption. @param last The journal of an earlier attempt that ended before it stopped the service. */
async function beginAdoption(run: Run, last: Journal | undefined): Promise<Answer> {
  const { name, options, view, begin, say } = run
  if (options.undo === true)
    throw new Refusal('Usage', `${name} has not been adopted on this host, so there is nothing to undo`)
  // The peer needs the code of an application to name its data.
  if (view.mayBeApplication && options.dryRun !== true) await waitUntilInstallable(options.data, name, true)
  const { notes, ...plan } = await readPlan(name, options, view, last)
  notes.push(...(await checkHostNames(view, plan, run.ask)))
  notes.push(...checkTrial(name, options.trial, options.atMost !== undefined, view))
  const paths = plan.sources.map(({ path }) => path)
  if (plan.hasNoService !== true) notes.push(...checkVisible(paths, plan.port))
  notes.push(...surveySources(plan))
  if (plan.port !== null && !(await isPortTaken(plan.port)))
    notes.push(`nothing listens on port ${plan.port}: the service is not running`)
  const { sources, port, commands } = plan
  if (options.dryRun === true) {
    await checkPort(plan)
    await askPeer(options.data, name, { order: 'check' })
    return buildAnswer(run, 'planned', planText(name, plan, notes, options, view.server !== undefined), {
      sources,
      port,
      commands,
      notes
    })
  }
  await waitUntilInstallable(options.data, name, options.eachHost === true)
  for (const note of notes) say(`note: ${note}`)
  const outcome = await begin(plan).adopt(false)
  const answer = adoptedAnswer(run, outcome)
  // In text output, these notes were printed before anything was changed, so they are added only to the JSON output.
  return view.server === undefined
    ? answer
    : { ...answer, json: { ...answer.json, notes: [...notes, ...outcome.notes] } }
}

/**
 * Returns the journal of the adoption in progress, updated from the options. The options may correct a wrong command, but the
 * location of the data is fixed.
 */
async function readResumedJournal(
  { name, options, view }: Run,
  { journal, isForeign }: KnownJournal
): Promise<Journal> {
  if (!isForeign) {
    const sources = options.undo === true ? sourcesToReturn(journal, options) : journal.sources
    return { ...journal, sources, ...(await readCommands(options, journal, true)) }
  }
  // The account that the peer runs as can modify the journal, so the journal cannot be trusted when this command runs as root.
  // The operator has to confirm its contents by passing them as options.
  const missing = [
    ...(options.from === undefined ? journal.sources.map(fromFlag) : []),
    ...(options.keepSymlink === undefined ? (journal.keptSymlinks ?? []) : []).map(
      (one) => `--keep-symlink ${quoted(one)}`
    ),
    ...((options.unit ?? options.stopped) === undefined ? COMMANDS : []).flatMap((one) =>
      options[one] === undefined ? [`--${one} ${quoted(String(journal.commands[one]))}`] : []
    )
  ]
  if (missing.length > 0)
    throw new Refusal(
      'Usage',
      `other users can change the journal in ${directoryOf(options.data, name)}, so its commands are not run as root without confirmation`,
      { fix: `if these values are correct, add them to the command: ${missing.join(' ')}` }
    )
  return { ...journal, owner: undefined, ...(await readPlan(name, options, view, undefined, journal)) }
}

/**
 * Returns the paths that `--undo` copies the data back to. Earlier builds accepted overlapping sources, which left several
 * copies of the same data. Only one copy contains the later writes, so `--from` has to select that copy.
 */
function sourcesToReturn({ sources }: Journal, { data, from }: AdoptOptions): Source[] {
  try {
    checkSeparate(sources)
    return sources
  } catch (error) {
    if (from === undefined) throw error
    return readSources(data, from)
  }
}

/**
 * Handles the case where the peer has adopted the data but the journal is missing. For `--undo`, the options have to describe
 * the original service.
 */
async function resumeWithoutJournal(run: Run): Promise<Answer> {
  const { name, options, view } = run
  if (options.undo !== true) return keptAnswer(run)
  if (options.from === undefined)
    throw new Refusal('Usage', 'the journal of this adoption is missing', {
      fix: 'describe the original service with --from, and with either --unit or --stop, --disable, --enable and --start'
    })
  const since = new Date().toISOString()
  return await resume(run, { format: 1, step: 'adopted', since, ...(await readPlan(name, options, view)) })
}

/** Resumes an adoption after a crash, or returns the data to the service. */
async function resume(run: Run, journal: Journal): Promise<Answer> {
  const { name, options, view, begin, say } = run
  const { step, since } = journal
  if (options.dryRun === true)
    return buildAnswer(
      run,
      'planned',
      `the adoption has been at the step "${step}" since ${since}; without --dry-run, the command continues from that step`
    )
  const adoption = begin(journal)
  if (step !== 'adopted') say(`resuming the run that started at ${since}`)
  const owner =
    journal.hasNoService === true ? 'the data is in its old place, nothing serves it' : 'the service has its data again'
  const returned = `${owner}, and ${name} is waiting to be adopted again`
  const hasData = view.version > 0
  if (options.undo === true && (hasData || step === 'returning')) {
    const outcome = await adoption.undo(view, options.discardFuture === true)
    return buildAnswer(run, 'returned', outcomeText(returned, outcome), outcome)
  }
  if (step === 'restarting') await adoption.restartService(view.isHeld)
  else if (hasData) {
    await adoption.keep()
    await adoption.checkNotRecreated()
    return keptAnswer(run)
  } else if (options.undo === true || step === 'returning') await adoption.cancel()
  // If the data was already handed over, the peer may be installing it right now, so the files must not be copied again.
  else return adoptedAnswer(run, view.step === 'given' ? await adoption.complete() : await adoption.adopt(true))
  return buildAnswer(run, 'returned', returned)
}

function adoptedAnswer(run: Run, outcome: Outcome): Answer {
  const { server } = outcome
  const text = outcomeText(
    `${run.name} ${server === undefined ? 'serves' : 'was started'} with the data of the service`,
    outcome
  )
  return buildAnswer(run, 'adopted', [...probeLines(outcome), text, ...readinessLines(run, server)].join('\n'), outcome)
}

function probeLines({ addresses = [], server }: Outcome): string[] {
  const [reached, refused] = [true, false].map((is) => addresses.filter((one) => one.reached === is))
  if (addresses.length === 0)
    return [
      `the old addresses were not tried, because ${server?.ready === false ? 'the server is not ready' : 'none are known'}`
    ]
  return [
    ...(reached!.length === 0 ? [] : [`reachable from this host at its old addresses: ${describeProbes(reached!)}`]),
    ...(refused!.length === 0 ? [] : [`warning: clients no longer reach it at ${describeProbes(refused!)}`])
  ]
}

/** Builds the result for an adoption that an earlier run has already completed. */
function keptAnswer(run: Run): Answer {
  const { isReady, reason = '' } = run.view.server ?? {}
  const server = isReady === undefined ? undefined : { ready: isReady, reason: isReady ? '' : reason }
  const untried = `the old addresses were not tried, because the peer already had the data; to check the service, run "${formatCommand(upstart`status`)}"`
  const lines = [untried, `${run.name} has the data of the service`, ...readinessLines(run, server)]
  return buildAnswer(run, 'adopted', lines.join('\n'), server === undefined ? {} : { server })
}

function readinessLines({ name, options }: Run, server: Outcome['server']): string[] {
  if (server === undefined) return []
  if (server.ready) return [`${name} is ready`]
  return [
    `${name} is not ready yet${server.reason === '' ? '' : ` (${server.reason})`}`,
    `if the other members are running, wait before you adopt the next one: ${formatCommand(upstart`ready --data ${options.data}`)}`
  ]
}

/** Without a service on this host, there is no port to take over, and nothing to restart after a failure. */
async function planStopped(name: string, { port: given }: AdoptOptions, view: View): Promise<Omit<Plan, 'sources'>> {
  const port = readPort(name, given, view)
  const isOfService = port !== null && view.step === 'awaited'
  if (isOfService && (await isPortTaken(port)))
    throw new Refusal('Usage', `--stopped: something still listens on port ${port}`, {
      fix: 'stop and disable that service, or replace --stopped with --unit NAME, or with --stop, --disable, --enable and --start'
    })
  return {
    hasNoService: true,
    port: null,
    commands: { stop: 'true', disable: 'true', enable: 'true', start: 'true' },
    bytes: 0
  }
}

/** The service file of an application says which files are its data. */
async function matchSources(
  name: string,
  options: AdoptOptions,
  view: View,
  given: Source[]
): Promise<Pick<Plan, 'sources' | 'isApplication'> & { notes: string[] }> {
  const { data } = view.mayBeApplication ? await askPeer(options.data, name, { order: 'describe' }) : view
  if (data === undefined) return { sources: given, notes: [] }
  const whole = given.find((one) => one.name === '')
  const named = given.filter((one) => one !== whole)
  const sources = whole === undefined ? given : [...pickData(whole.path, data, named), ...named]
  checkSeparate(sources)
  if (options.undo === true) return { sources, isApplication: true, notes: [] }
  compareWithData(sources, data)
  return { sources, isApplication: true, notes: whole === undefined ? [] : checkLeftBehind(whole.path, sources) }
}

/**
 * Builds the plan from the options, and takes missing values from the previous attempt.
 * @param begun The journal of an adoption in progress, whose service may already be stopped.
 */
async function readPlan(
  name: string,
  options: AdoptOptions,
  view: View,
  last?: Journal,
  begun = last
): Promise<Plan & { notes: string[] }> {
  const given =
    options.from === undefined && last !== undefined ? last.sources : readSources(options.data, options.from)
  const keptSymlinks = options.keepSymlink ?? (options.from === undefined ? last?.keptSymlinks : undefined)
  const matched = { ...(await matchSources(name, options, view, given)), keptSymlinks }
  const isStillStopped = last?.hasNoService === true && (options.unit ?? options.stop) === undefined
  if (options.stopped === true || isStillStopped) return { ...matched, ...(await planStopped(name, options, view)) }
  const { sources } = matched
  const commands = await readCommands(options, begun)
  const port = options.port ?? last?.port ?? findPort(view, sources, commands.unit)
  const plan = {
    ...matched,
    port: readPort(name, port, view),
    ...commands,
    notes: [...matched.notes, ...commands.notes],
    bytes: 0
  }
  // Once the peer has the data, the processes listening on the ports belong to the peer and not to the old service.
  if (view.version > 0) return plan
  if (view.server === undefined) {
    const { addresses, notes } = plan.port === null ? { addresses: [], notes: [] } : readAddresses(plan.port)
    return { ...plan, addresses, notes: [...plan.notes, ...notes] }
  }
  const old = new OldServer({
    name,
    server: view.server,
    paths: sources.map(({ path }) => path),
    unit: plan.unit,
    port
  })
  old.check()
  return { ...plan, port: old.port, addresses: old.addresses, notes: [...plan.notes, ...(await old.notes())] }
}
