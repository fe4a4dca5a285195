/** The interpreter of a running service, and the one that peers would run it with (SPEC C31). */
import { execFile } from 'node:child_process'
import { existsSync, realpathSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { isInside } from '../pack/file-trees.ts'

/** Programs that print their release with `--version`. */
const INTERPRETER = /^(node|nodejs|python|ruby|php|perl|java|deno|bun)[\d.]*$/
/** Where peers look for programs. `node` is their own. */
const PLACES = ['/usr/local/bin', '/usr/bin', '/bin']
const VERSION_MS = 5000

/** Root must not run what another user can replace, so the program runs as the user of the service. */
function versionOf(program: string, user?: { uid: number; gid: number }): Promise<string | undefined> {
  const options = { timeout: VERSION_MS, env: {}, cwd: '/', ...(process.getuid?.() === 0 ? user : {}) }
  return new Promise((resolve) => {
    execFile(program, ['--version'], options, (error, out, said) =>
      resolve(error === null ? /\d+(\.\d+)+/.exec(`${out}${said}`)?.[0] : undefined)
    )
  })
}

/**
 * @param path of the program that runs
 * @param word the first word of the command of the process
 * @param directory with the code of the service, which travels with its interpreter if that is there
 * @returns undefined if peers run it with the same release
 */
export async function interpreterNote(
  pid: number,
  path: string,
  word: string,
  directory = '/nowhere'
): Promise<string | undefined> {
  if (isInside(directory, path)) return undefined
  const kind = INTERPRETER.exec(basename(path))?.[1]
  if (kind === undefined) return undefined
  const isNode = kind === 'node' || kind === 'nodejs'
  // The program without its directory is what the peer starts.
  const name = INTERPRETER.test(basename(word)) ? basename(word) : kind
  const own = isNode ? process.execPath : PLACES.map((place) => join(place, name)).find((one) => existsSync(one))
  if (own === undefined)
    return `the service runs on ${path}, and peers look for ${name} in ${PLACES.join(', ')} only; install it there on each host`
  if (realpathSync(own) === path) return undefined
  const [running, ofPeer] = await Promise.all([versionOf(`/proc/${pid}/exe`, statSync(`/proc/${pid}`)), versionOf(own)])
  if (running === ofPeer) return undefined
  const addons = isNode ? '; install packages with native addons for that release' : ''
  return `the service runs on ${kind} ${running ?? '(unknown release)'} (${path}), and a peer starts it on ${isNode ? 'its own ' : ''}${name} ${ofPeer ?? '(unknown release)'} (${own}): try it there${addons}`
}
