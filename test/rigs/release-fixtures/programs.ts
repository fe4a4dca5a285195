/** Runs the programs of a release as an operator would, from either its package or a checkout. */

import { execFile } from 'node:child_process'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Daemon, Daemons } from '../../../test/harness/daemons.ts'
import { until as poll } from '../../../test/harness/fleet.ts'
import { inProcess } from '../../../test/node/cli/in-process.ts'

/** The context in which commands run. */
export interface Place {
  /** The directory of the unpacked package, or of the checkout. */
  release: string
  /** The working directory, against which file names are resolved. */
  directory: string
  environment: Record<string, string>
  /** A prefix for the command of a peer, which runs it in a namespace. @default none */
  inside?: readonly string[]
}

/** An expiry date far in the future, so that tests can still use the fixtures in later years. */
export const FAR = ['--expires', '2090-01-01T00:00:00Z']
const BOUND_MS = 120_000
export const CHECKOUT: string = join(import.meta.dirname, '../../..')

export const until = (what: string, condition: () => Promise<boolean>): Promise<void> => poll(what, condition, BOUND_MS)

const environmentOf = ({ environment }: Place) => ({
  ...process.env,
  // NODE_OPTIONS could load code of the current release into the frozen release.
  NODE_OPTIONS: '',
  ...environment
})

/** Runs `upstart` with `--json`. @returns the parsed output */
export async function upstart(place: Place, ...args: string[]): Promise<any> {
  const program = join(place.release, 'node/bin/upstart.js')
  const options = { cwd: place.directory, env: environmentOf(place), maxBuffer: 2 ** 26 }
  const { stdout } = await promisify(execFile)(process.execPath, [program, ...args, '--json'], options).catch(
    (error) => {
      // With `--json`, the reason of a failure is on standard output.
      throw Object.assign(error, { message: error.message + error.stdout })
    }
  )
  return JSON.parse(stdout)
}

/** Like `upstart`, but runs the checkout's command in this process, which saves up to a second of CPU time. Calls must not overlap. */
export async function upstartInProcess({ directory, environment }: Place, ...args: string[]): Promise<any> {
  const before = { ...process.env }
  Object.assign(process.env, environment)
  try {
    const { code, out, error } = await inProcess(directory, [...args, '--json'], 'upstart')
    if (code !== 0) throw Object.assign(new Error(`upstart ${args.join(' ')}: ${error}${out}`), { code })
    return JSON.parse(out)
  } finally {
    for (const name of Object.keys(environment)) delete process.env[name]
    Object.assign(process.env, before)
  }
}

const daemon = ({ release }: Place) => join(release, 'node/bin/upstart-peer.js')

/** Generates a peer's key in its data directory. @returns the peer's id */
export async function peerId(place: Place, name: string, root = 'root.json'): Promise<string> {
  const args = [daemon(place), '--data', name, '--root', root, '--peer-id']
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    cwd: place.directory,
    env: environmentOf(place)
  })
  return stdout.trim()
}

/** Starts a peer with exactly these arguments, and waits until it is up. */
export async function launchPeer(daemons: Daemons, place: Place, name: string, ...args: string[]): Promise<Daemon> {
  return await daemons.launch(
    [...(place.inside ?? []), process.execPath, daemon(place), ...args],
    environmentOf(place),
    name
  )
}

/** Starts a peer without a sandbox on the data directory `name`, and waits until it is up. */
export async function startPeer(daemons: Daemons, place: Place, name: string, ...args: string[]): Promise<Daemon> {
  return await launchPeer(daemons, place, name, '--data', name, '--sandbox', 'none', ...args)
}

/** Creates an open fleet in a new subdirectory. The key `me` has every role. */
export async function createOpenFleet({ release, directory }: Place, name: string): Promise<Place> {
  const place: Place = { release, directory: join(directory, name), environment: {} }
  mkdirSync(place.directory)
  await upstart(place, 'keygen', 'me')
  await upstart(place, 'root', 'new', '--open', '--root', 'me.pub', '--sign', 'me', ...FAR)
  return { ...place, environment: { UPSTART_ROOT: 'root.json' } }
}

/** The compile caches are specific to this version of Node, and a peer recreates its disk reserve. Neither compresses well. */
export function removeCaches(data: string): void {
  for (const made of ['compiled', 'host/compiled', 'ballast'])
    rmSync(join(data, made), { recursive: true, force: true })
}
