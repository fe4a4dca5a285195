/**
 * Implements `fleet new` and `fleet stop`. `fleet new` skips every step whose result already exists. It therefore
 * never replaces a key or a root, and running it again resumes where it stopped.
 */

import { createPublicKey } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { peerNameSchema, shortHash } from '../../../src/names.ts'
import { advise, formatCommand, type RemedyCommand, system, upstart } from '../../../src/remedy.ts'
import { hasServiceFile } from '../../authoring/application/service-file.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { generateKeyFiles } from '../../peer/keys/operator-keys.ts'
import { excludeKeys, FLEET_DIRECTORY, SHARED_FILES } from '../../peer/keys/work-tree.ts'
import { RequestedSettings } from '../../platform/hosts/host-settings.ts'
import { findNewestVersion, listServices } from '../authoring/service-directories.ts'
import type { Invocation } from '../command.ts'
import { type Answer, noteLines } from '../command-output.ts'
import { FleetContext } from '../context/context-file.ts'
import { CONTEXT_FILE, findUpwards } from '../fleet-selection.ts'
import { newRoot } from '../keys/root.ts'
import { admit, signRoster } from '../members/membership.ts'
import { readTrust } from '../options.ts'
import { LocalPeer } from '../practice/local-peer.ts'
import { PracticeFleet } from '../practice/practice-fleet.ts'
import { refuseManaged } from '../practice/practice-settings.ts'
import { describeLocalDashboard } from './dashboard-address.ts'
import { describeListeners, type OpenListener } from './service-urls.ts'
import { Steps } from './steps.ts'

export interface NewFleetOptions {
  /** True if the number is left out. */
  local?: number | true
  set?: string[]
  context?: string
  verbose?: boolean
}

const MAX_LOCAL_PEERS = 16
const PRACTICE_NAME = 'practice'
const IGNORED = `# Private keys, tickets and the data of peers stay on this machine.
*
${SHARED_FILES.map((name) => `!${name}\n`).join('')}`

/** @throws Refusal `Usage` unless a practice fleet can have these settings */
async function parseSettings({ local, set }: NewFleetOptions): Promise<RequestedSettings | undefined> {
  if (set === undefined) return undefined
  if (local === undefined)
    throw new Refusal('Usage', '--set configures the peers of a practice fleet', {
      fix: 'add --local, or pass --set to "upstart host add" when you add real hosts'
    })
  const settings = await RequestedSettings.parse(set)
  refuseManaged(settings)
  return settings
}

/** A practice fleet needs neither a name nor a size, and starts again with those that it had. */
export async function createFleet(
  invocation: Invocation,
  named: string | undefined,
  options: NewFleetOptions
): Promise<Answer> {
  const { verbose } = options
  const file = options.context && options.context !== 'none' ? options.context : CONTEXT_FILE
  const existing = existsSync(file) ? await FleetContext.read(file) : undefined
  const local = options.local === true ? Math.max(1, existing?.hosts.length ?? 0) : options.local
  if (named === undefined && local === undefined)
    throw new Refusal('Usage', 'the fleet needs a name', { fix: 'pass one, or --local for a practice fleet' })
  const name = named ?? existing?.name ?? PRACTICE_NAME
  if (!peerNameSchema.safeParse(`${name}-${MAX_LOCAL_PEERS}`).success)
    throw new Refusal('Usage', `${name} is not a valid fleet name`, { fix: 'use letters, digits and dashes' })
  if (local !== undefined && local > MAX_LOCAL_PEERS)
    throw new Refusal('Usage', `--local ${local}: a practice fleet has at most ${MAX_LOCAL_PEERS} peers`, {
      fix: advise('repair', 'simulate a larger fleet', upstart`sim lan-30 --peers ${local}`)
    })
  const settings = await parseSettings(options)
  const context = existing ?? (await writeFleet(invocation, name, file, verbose))
  if (context.name !== name)
    throw new Refusal('Usage', `${file} already belongs to the fleet ${context.name}`, {
      fix: 'create the new fleet in another directory'
    })
  const { fleet } = await readTrust(context.root)
  const steps = new Steps({ ...invocation, context }, { root: context.root, ...context.credentials, verbose })
  const practice = local === undefined ? undefined : await startPracticeFleet(steps, context, local, settings)
  const listeners = practice?.listeners ?? []
  const peers = context.addresses
  const overriding = ['ROOT', 'PEER', 'TICKET', 'IDENTITY']
    .map((one) => `UPSTART_${one}`)
    .filter((one) => process.env[one])
  const notes = [
    ...excludeKeys(context.privateFiles),
    ...(practice?.notes ?? [
      `keep a copy of ${dirname(context.rootFiles.listed)} in a safe place: lost keys cannot be recovered`,
      ...warnOfDefaultFleet(file)
    ]),
    ...(overriding.length === 0
      ? []
      : [`environment variables override ${file}; to use this fleet, run: unset ${overriding.join(' ')}`])
  ]
  const state =
    local === undefined ? [] : [`${peers.length} ${peers.length === 1 ? 'peer runs' : 'peers run'} on this machine`]
  const next =
    local === undefined
      ? [`next: ${formatCommand(upstart`host add root@HOST`)}`]
      : [`next: ${formatCommand(chooseFirstStep(file))}`, `to stop the peers: ${formatCommand(upstart`fleet stop`)}`]
  const dashboard = practice === undefined ? [] : describeLocalDashboard(practice.dashboard)
  const headline = `fleet ${name} (${shortHash(fleet)}) is described in ${file}`
  return {
    json: { name, fleet, path: file, peers, notes, ...(listeners.length > 0 && { listeners }) },
    text: [headline, ...state, ...describeListeners(listeners), ...dashboard, ...noteLines(notes), ...next].join('\n')
  }
}

/** A peer does not know the context file, so its advice acts on the fleet of the directory in which it is pasted (SPEC C83). */
function warnOfDefaultFleet(file: string): string[] {
  const own = resolve(file)
  const nearest = findUpwards(CONTEXT_FILE, dirname(own))
  const other = nearest === own ? findUpwards(CONTEXT_FILE, dirname(dirname(own))) : nearest
  if (other === undefined || other === own) return []
  const risk = `a command from a notification or the dashboard lacks --context, and may act on the fleet of ${relative('.', other)}`
  return [`${risk}; to prevent that, move that file and its ${FLEET_DIRECTORY} into a subdirectory`]
}

/** Returns the command that follows once the fleet has peers. */
export function chooseFirstStep(contextFile: string): RemedyCommand {
  const isService = (one: string): boolean => hasServiceFile(one) || findNewestVersion(one) > 0
  return listServices(contextFile, isService).length > 0 ? upstart`deploy` : upstart`init --app`
}

/**
 * Creates the keys, the root and the operator's ticket. The context file is written last, because its existence marks the setup
 * as complete.
 */
async function writeFleet(
  invocation: Invocation,
  name: string,
  file: string,
  verbose?: boolean
): Promise<FleetContext> {
  const directory = join(dirname(file), FLEET_DIRECTORY)
  const pathOf = (one: string): string => join(directory, one)
  await mkdir(directory, { recursive: true, mode: 0o700 }).catch(unwritable(directory))
  await writeWhole(pathOf('.gitignore'), Buffer.from(IGNORED))
  const root = pathOf('root.json')
  const ticket = pathOf('operator.ticket')
  const steps = new Steps(invocation, { root, verbose })
  // A crash must not leave a key that git would stage.
  excludeKeys([pathOf('root')])
  steps.begin(`writing the keys, the root and your ticket to ${directory}`)
  for (const key of ['root', 'release', 'operator'].map(pathOf)) {
    if (!existsSync(key)) await generateKeyFiles(key)
    else if (!existsSync(`${key}.pub`)) await writePublicKey(key)
  }
  const own = pathOf('operator.pub')
  const holders = { root: pathOf('root.pub'), release: pathOf('release.pub'), operator: own, admission: own }
  if (!existsSync(root)) steps.detail((await newRoot({ ...holders, sign: [pathOf('root')], out: root })).text)
  if (!existsSync(ticket))
    await admit(steps.connect, own, { root, operator: true, sign: [pathOf('operator')], out: ticket })
  const listed = (one: string): string => join(FLEET_DIRECTORY, one)
  const operator = listed('operator')
  return await FleetContext.create(file, {
    name,
    root: listed('root.json'),
    ticket: listed('operator.ticket'),
    identity: operator,
    keys: { release: [listed('release')], operator: [operator], admission: [operator] }
  })
}

/** Recreates a missing public key file. `keygen` writes the private key first, and may have been interrupted after that. */
async function writePublicKey(key: string): Promise<void> {
  const text = createPublicKey(await readFile(key, 'utf8')).export({ format: 'pem', type: 'spki' })
  await writeWhole(`${key}.pub`, Buffer.from(text))
}

async function startPracticeFleet(
  steps: Steps,
  context: FleetContext,
  count: number,
  settings: RequestedSettings | undefined
): Promise<{ listeners: OpenListener[]; notes: string[]; dashboard: string | null }> {
  const { name: group } = context
  if (context.hosts.some(({ ssh }) => ssh !== undefined))
    throw new Refusal('Usage', `the fleet ${group} has real hosts`, {
      fix: 'create a practice fleet in another directory'
    })
  if (context.hosts.length > count)
    throw new Refusal('Usage', `the practice fleet ${group} has ${context.hosts.length} peers`, {
      fix: `start them with --local ${context.hosts.length}`
    })
  const names = Array.from({ length: count }, (_, index) => `${group}-${index + 1}`)
  const fleet = new PracticeFleet(steps, context)
  const planned = settings === undefined ? [] : await fleet.plan(names, settings)
  await fleet.apply(planned)
  await fleet.start(names)
  steps.detail((await signRoster(steps.connect, { ...steps.statementFor('operator', context.addresses), group })).text)
  const listeners = await fleet.awaitPlanned(planned)
  return { listeners, notes: fleet.notes, dashboard: new LocalPeer(context.pathOf(names[0]!)).readDashboard() }
}

export async function stopPracticeFleet(context: FleetContext): Promise<Answer> {
  // Each peer's process file is written before the peer is added to the context file, so only the process files are sure to
  // cover every peer.
  const records = (await readdir(context.pathOf(''))).filter((name) => name.endsWith('.process'))
  const names = records.map((name) => name.replace(/\.process$/, '')).sort()
  if (names.length === 0 && context.hosts.some(({ ssh }) => ssh !== undefined))
    throw new Refusal('Usage', `${context.name} is not a practice fleet, so nothing was stopped`, {
      fix: 'stop a peer on its host with "systemctl stop upstart-peer"'
    })
  const wereRunning = await Promise.all(names.map((name) => new LocalPeer(context.pathOf(name)).stop()))
  const stopped = names.filter((_, index) => wereRunning[index])
  const lines = [
    `fleet ${context.name}: ${stopped.length === 0 ? 'no peer was running' : `stopped ${stopped.join(', ')}`}`,
    `to start it again with its data: ${formatCommand(upstart`fleet start`)}`,
    `to delete it: ${formatCommand(system`rm -r ${context.pathOf('')} ${relative('.', context.file)}`)}`
  ]
  return { json: { name: context.name, stopped }, text: lines.join('\n') }
}
