/** The project into which the rig installs the package and Helia, and the programs that it runs there. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { ROOT } from '../../scripts/package-sources.ts'

export const RIG = join(ROOT, '.tmp/helia')
export const PROJECT = join(RIG, 'project')

/** @returns the program's output @throws Error with both of its outputs */
export async function run(program: string, args: readonly string[], cwd: string): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { cwd, maxBuffer: 2 ** 26 })).stdout
  } catch (error) {
    const { message, stdout } = error as Error & { stdout: string }
    throw new Error(`${message}${stdout}`)
  }
}

/** Runs the installed `upstart`. No argument may contain a space. */
export const upstart = (directory: string, line: string): Promise<string> =>
  run(join(PROJECT, 'node_modules/.bin/upstart'), line.split(' '), directory)

/** Writes the key `me`, `root.json`, and the upgrades `v1.upgrade` and `v2.upgrade` of an example. */
export async function packExample(directory: string, example: string, isPrivate: boolean): Promise<void> {
  await upstart(directory, 'keygen me')
  await upstart(directory, `root new ${isPrivate ? '' : '--open '}--root me.pub --sign me`)
  await upstart(directory, `pack ${example}/v1 --root root.json --sign me -o v1.upgrade`)
  await upstart(directory, `pack ${example}/v2 --root root.json --sign me --parent v1.upgrade --no-check -o v2.upgrade`)
}
