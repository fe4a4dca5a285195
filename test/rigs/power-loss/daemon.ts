/**
 * Tests a real peer against power cuts. It records the system calls of a peer and its hosted processes, from the
 * first start through three upgrades. At chosen steps it builds a disk image that a power cut could leave, and starts a new
 * peer on that image. The new peer must reach every acknowledged version, have every acknowledged write, and keep no leftovers
 * from other upgrade attempts.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, openSync, readdirSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { createPeer, type RunningPeer } from '../../../node/index.ts'
import { Generator } from '../../../src/prng.ts'
import { LiveFleet, ownKeys } from '../../harness/fleet.ts'
import { audit, callNotes, reachHead, sourceOf, VERSIONS } from './audit.ts'
import { DiskModel, type Loss, materialise } from './image.ts'
import type { DiskCuts } from './store.ts'
import { recorder, type Step, stepsIn } from './trace.ts'

const LOSSES: Loss[] = ['all', 'none', 'data', 'names', 'some', 'some']

/** The version and the writes that the peer has acknowledged so far. */
interface Known {
  version: number
  acknowledged: number[]
}

export interface DaemonCuts extends DiskCuts {
  /** The number of kinds of upgrade steps, and the number of kinds at which the power was cut. */
  kinds: number
  cutKinds: number
}

/** @returns the path of the data directory, which has already been deleted, and the steps that created it */
function record(): { data: string; steps: Step[] } {
  const folder = mkdtempSync(join(tmpdir(), 'upstart-cuts-'))
  try {
    const acknowledgements = join(folder, 'acknowledged')
    const trace = join(folder, 'trace')
    const [command, ...options] = recorder(trace)
    const work = [process.execPath, import.meta.filename, folder]
    const { status, stdout, stderr } = spawnSync(command!, [...options, ...work], { encoding: 'utf8' })
    if (status !== 0) throw new Error(`the program under record ended with ${status}: ${stderr}`)
    const data = join(stdout.trim(), 'p0')
    const steps = stepsIn(readFileSync(trace, 'latin1'), data, acknowledgements)
    checkModel(data, steps)
    return { data, steps }
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/**
 * Verifies that the model reproduces the real directory. An unmodelled system call could produce impossible disk images, or
 * hide a missing sync.
 */
function checkModel(data: string, steps: readonly Step[]): void {
  const model = new DiskModel(data)
  for (const step of steps) model.apply(step)
  const image = model.after('none', new Generator(1))
  for (const entry of readdirSync(join(data, 'objects'), { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    const isSame = entry.isDirectory() ? image.get(path) === null : image.get(path)?.equals(readFileSync(path))
    if (isSame !== true) throw new Error(`the recorded steps do not lead to ${path} as it is`)
  }
}

/**
 * Groups the syncs, renames and directory removals of upgrades by operation, file and version. Each commit of the peer's own
 * store forms a separate group, because it may record a change of phase.
 */
function kindsOf(steps: readonly Step[], data: string): number[][] {
  const kinds = new Map<string, number[]>()
  let upgrade: string | undefined
  for (const [index, step] of steps.entries()) {
    if (step.what === 'acknowledge') {
      if (step.text.startsWith('version ')) upgrade = step.text === 'version 1\n' ? undefined : step.text
      if (step.text.startsWith('serves ')) upgrade = undefined
      continue
    }
    if (upgrade === undefined || !['sync', 'sync all', 'rename', 'rmdir'].includes(step.what)) continue
    const path = relative(data, step.path)
    if (!path.startsWith('objects/') && path !== 'peer.sqlite') continue
    const kind = `${upgrade} ${step.what} ${path === 'peer.sqlite' ? index : path}`
    kinds.set(kind, [...(kinds.get(kind) ?? []), index])
  }
  return [...kinds.values()]
}

/** Three quarters of the disk images are cut at distinct kinds of steps, as long as kinds remain. The rest are cut at random steps. */
export async function cutDaemon(seed: number, disks: number, told: (done: number) => void): Promise<DaemonCuts> {
  const { data, steps } = record()
  const random = new Generator(seed, 4)
  const kinds = kindsOf(steps, data)
  const cutKinds = Math.min(kinds.length, Math.ceil(0.75 * disks))
  const left = [...kinds]
  const draw = (_: unknown, at: number): number =>
    at < cutKinds ? random.pick(left.splice(random.below(left.length), 1)[0]!) : random.below(steps.length)
  const chosen = Map.groupBy(Array.from({ length: disks }, draw), (index) => index)
  const model = new DiskModel(data)
  const known: Known = { version: 0, acknowledged: [] }
  const result: DaemonCuts = {
    disks: 0,
    steps: steps.length,
    acknowledged: 0,
    broken: [],
    kinds: kinds.length,
    cutKinds
  }
  try {
    for (const [index, step] of steps.entries()) {
      model.apply(step)
      if (step.what === 'acknowledge') note(known, step.text.trim(), result)
      for (const _ of chosen.get(index) ?? []) {
        const loss = random.pick(LOSSES)
        materialise(model.after(loss, random), data, data)
        const wrong = await wrongWith(data, known)
        rmSync(data, { recursive: true, force: true })
        result.disks += 1
        told(result.disks)
        const what = 'path' in step ? `${step.what} ${relative(data, step.path)}` : step.what
        if (wrong !== undefined && result.broken.length < 8)
          result.broken.push(`step ${index} (${what}), loss ${loss}, version ${known.version}: ${wrong}`)
      }
    }
    return result
  } finally {
    rmSync(dirname(dirname(data)), { recursive: true, force: true })
  }
}

function note(known: Known, said: string, result: DiskCuts): void {
  const [what, number] = said.split(' ')
  if (what === 'version') known.version = Number(number)
  if (what === 'insert') known.acknowledged.push(Number(number))
  if (what !== 'serves') result.acknowledged += 1
}

async function wrongWith(data: string, { version, acknowledged }: Known): Promise<string | undefined> {
  let peer: RunningPeer | undefined
  try {
    peer = await createPeer({ data, root: ownKeys().rootBytes, sandbox: 'none' })
    if (version > 0) await audit(peer, data, await reachHead(peer, version), acknowledged)
    return undefined
  } catch (error) {
    return `${(error as Error).name}: ${(error as Error).message}`.slice(0, 600)
  } finally {
    await peer?.close()
  }
}

/** The interval between writes during an upgrade, in milliseconds. */
const WRITE_MS = 50

/**
 * The recorded program, which runs a peer and its client. It installs version 1, upgrades while writing, and exits without
 * closing the peer.
 */
async function work(folder: string): Promise<void> {
  const acknowledged = openSync(join(folder, 'acknowledged'), 'a')
  const say = (text: string): void => void writeSync(acknowledged, `${text}\n`)
  const fleet = await LiveFleet.create(0, false, folder)
  const peer = await fleet.embed('p0', null, { hosted: 'in processes' })
  const client = await fleet.client()
  // This output is shown only if the program fails.
  process.on('exit', () => console.error(JSON.stringify([peer.status().objects, peer.status().alarms])))
  let written = 0
  const insert = async (): Promise<void> => {
    written += 1
    await callNotes(client, 1, 'insert', written)
    say(`insert ${written}`)
  }
  for (const version of VERSIONS) {
    await client.injectUpgrade(await fleet.pack('', sourceOf(version)))
    say(`version ${version}`)
    const reached = reachHead(peer, version).then(() => true)
    if (version > 1) while (!(await Promise.race([reached, delay(WRITE_MS, false)]))) await insert()
    await reached
    await insert()
    // The audit also waits until the old state has been removed.
    await audit(peer, join(fleet.directory, 'p0'), version, [written])
    say(`serves ${version}`)
    await callNotes(client, version, 'file', 2 * version, 2 * version + 1)
  }
  console.log(fleet.directory)
  process.exit(0)
}

if (process.argv[1] === import.meta.filename) await work(process.argv[2]!)
