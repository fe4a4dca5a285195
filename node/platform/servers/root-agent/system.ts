/** Everything through which the agent touches its host. Tests replace it with a temporary directory, and a fake systemd and apt. */
import { execFile, spawn } from 'node:child_process'
import { extname, join } from 'node:path'
import type { Readable } from 'node:stream'

export interface Result {
  code: number
  stdout: string
  stderr: string
}

export interface System {
  /** The directory below which the agent finds `etc`, `opt` and `var`. */
  root: string
  /** The id of the only user who may own the list of managed units. */
  owner: number
  /** How long a request waits for dpkg's lock before it is refused, in milliseconds. */
  lockWaitMs: number
  /** Runs a program without a shell. */
  run(words: readonly string[], cwd?: string): Promise<Result>
  /** Starts a program, and returns its output. Destroying the stream stops the program. */
  follow(words: readonly string[]): Readable
  /** Replaces the agent with the program that runs hooks, under an unprivileged account. That program responds to the request `id`. */
  becomeHookRunner(account: Account, id: number): void
}

export interface Account {
  uid: number
  gid: number
}

/** Nothing in the environment comes from the peer. The variables keep apt and its plugins from asking or restarting other units. */
export const ENVIRONMENT = {
  PATH: '/usr/sbin:/usr/bin:/sbin:/bin',
  LC_ALL: 'C.UTF-8',
  DEBIAN_FRONTEND: 'noninteractive',
  UCF_FORCE_CONFFOLD: '1',
  APT_LISTCHANGES_FRONTEND: 'none',
  NEEDRESTART_SUSPEND: '1'
}
const MAX_OUTPUT_BYTES = 64 * 2 ** 20
const HOOK_RUNNER = join(import.meta.dirname, `../units/hook-main${extname(import.meta.filename)}`)

/** Returns the function that runs programs with exactly these variables. */
export const runWith =
  (env: Readonly<Record<string, string>>): System['run'] =>
  ([program, ...args], cwd = '/') =>
    new Promise((resolve) => {
      const options = { cwd, env, maxBuffer: MAX_OUTPUT_BYTES }
      const child = execFile(program!, args, options, (error, stdout, stderr) => {
        if (typeof error?.code === 'number' || error === null)
          resolve({ code: Number(error?.code ?? 0), stdout, stderr })
        else
          resolve({ code: error.code === 'ENOENT' ? NOT_FOUND : NO_EXIT, stdout, stderr: `${stderr}${error.message}` })
      })
      child.stdin?.end()
    })

export const HOST: System = {
  root: '/',
  owner: 0,
  lockWaitMs: 10_000,
  run: runWith(ENVIRONMENT),
  follow([program, ...args]) {
    const child = spawn(program!, args, { cwd: '/', env: ENVIRONMENT, stdio: ['ignore', 'pipe', 'inherit'] })
    child.once('error', (error) => child.stdout.destroy(error))
    return child.stdout.once('close', () => child.kill())
  },
  becomeHookRunner({ uid, gid }, id) {
    const drop = [`--reuid=${uid}`, `--regid=${gid}`, '--init-groups', '--no-new-privs', '--reset-env']
    process.execve!('/usr/bin/setpriv', ['setpriv', ...drop, '--', process.execPath, HOOK_RUNNER, String(id)], {})
  }
}

/** The exit code that stands for a program that is not installed, as in a shell. */
export const NOT_FOUND = 127
/** Stands for a program that was killed or could not be started. It is not 1, with which many programs respond "no". */
export const NO_EXIT = 128

/** Runs a program whose exit code is its response. @throws Error if the program has not responded */
export async function query(system: System, words: readonly string[]): Promise<Result> {
  const result = await system.run(words)
  if (result.code === NO_EXIT) throw new Error(`${words[0]} did not finish: ${result.stderr.trim()}`)
  return result
}

const SHOWN_LINES = 4
/** These lines of apt would push the cause of a failure out of a short message. */
const PROGRESS = /^(Get|Hit|Ign|Err):\d|^(Reading|Building) /

/** Runs a program, and returns its stdout. @throws Error with its last lines of output if it fails */
export async function output(system: System, words: readonly string[], cwd?: string): Promise<string> {
  const { code, stdout, stderr } = await system.run(words, cwd)
  if (code === 0) return stdout
  const lines = `${stdout}\n${stderr}`.split('\n').filter((line) => line.trim() !== '' && !PROGRESS.test(line))
  const shown = lines.slice(-SHOWN_LINES).map((line) => line.trim())
  throw new Error(`${words[0]} exited with code ${code}: ${shown.join(' | ')}`)
}
