/** Compares the interpreter of a running service with the interpreter that a peer would use for it. */
import { execFile } from 'node:child_process'
import { existsSync, realpathSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { isInside } from '../pack/programs/file-trees.ts'

/** Interpreters that print their version with `--version`. */
const INTERPRETER = /^(node|nodejs|python|ruby|php|perl|java|deno|bun)[\d.]*$/
/** The directories in which peers look for programs. For `node`, a peer uses its own executable. */
const SEARCH_PATH = ['/usr/local/bin', '/usr/bin', '/bin']
const VERSION_MS = 5000

/**
 * Returns the version of an interpreter. When called as root, this function runs the interpreter as the service's user, because
 * that user may be able to replace the executable.
 */
function readVersion(program: string, user?: { uid: number; gid: number }): Promise<string | undefined> {
  const options = { timeout: VERSION_MS, env: {}, cwd: '/', ...(process.getuid?.() === 0 ? user : {}) }
  return new Promise((resolve) => {
    execFile(program, ['--version'], options, (error, out, said) =>
      resolve(error === null ? /\d+(\.\d+)+/.exec(`${out}${said}`)?.[0] : undefined)
    )
  })
}

/**
 * Returns a note for the author if a peer would run the service with a different version of its interpreter.
 * @param path the executable of the running process
 * @param word the first word of the process's command line
 * @param directory the directory with the service's code. An interpreter inside it is bundled, and needs no note.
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
  // A peer looks the interpreter up by name, and ignores the directory in the command.
  const name = INTERPRETER.test(basename(word)) ? basename(word) : kind
  const own = isNode ? process.execPath : SEARCH_PATH.map((place) => join(place, name)).find((one) => existsSync(one))
  if (own === undefined)
    return `the service runs on ${path}, but peers look for ${name} only in ${SEARCH_PATH.join(', ')}; install ${name} in one of these directories on each host`
  if (realpathSync(own) === path) return undefined
  const [running, ofPeer] = await Promise.all([
    readVersion(`/proc/${pid}/exe`, statSync(`/proc/${pid}`)),
    readVersion(own)
  ])
  if (running === ofPeer) return undefined
  const addons = isNode ? ', and use it to reinstall any packages that have native addons' : ''
  return `the service runs on ${kind} ${running ?? '(unknown version)'} (${path}), but a peer starts it with ${isNode ? 'its own ' : ''}${name} ${ofPeer ?? '(unknown version)'} (${own}); test the service with that interpreter${addons}`
}
