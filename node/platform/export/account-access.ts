/** Asks the kernel which files another account can read. Comparing modes would miss access control lists and further groups. */
import { spawnSync } from 'node:child_process'
import type { Owner } from '../../base/files/owner-rights.ts'

/** Node drops the further groups when it starts a process as another user, so the probe changes its user by itself. */
const PROBE = `
const { accessSync, constants, readdirSync, statSync } = require('node:fs')
const { uid, gid, groups, paths } = JSON.parse(process.argv[1])
const inside = (path) => (statSync(path).isDirectory() ? readdirSync(path, { recursive: true }).map((one) => path + '/' + one) : [])
const all = paths.flatMap((path) => [path, ...inside(path).slice(0, 10000)])
process.setgroups(groups)
process.setgid(gid)
process.setuid(uid)
const isDenied = (path) => {
  try {
    accessSync(path, constants.R_OK)
    return false
  } catch (error) {
    return error.code === 'EACCES'
  }
}
process.stdout.write(JSON.stringify(all.filter(isDenied)))
`

/** Returns the given files, and the files in the given directories, that an account cannot read. The caller must be root. */
export function listUnreadable(paths: readonly string[], { uid, gid }: Owner): string[] {
  if (paths.length === 0) return []
  // An account that has no name on this host has no further groups.
  const listed = spawnSync('id', ['-G', '--', String(uid)], { encoding: 'utf8' })
  const groups = listed.status === 0 ? listed.stdout.trim().split(' ').map(Number) : [gid]
  const args = ['--input-type=commonjs', '--eval', PROBE, JSON.stringify({ uid, gid, groups, paths })]
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', maxBuffer: 2 ** 26 })
  if (status !== 0) throw new Error(`could not check which files user ${uid} can read: ${stderr.trim()}`)
  return JSON.parse(stdout) as string[]
}
