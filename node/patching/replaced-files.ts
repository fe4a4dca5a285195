/** Finds the units whose processes still use programs or libraries that an update has replaced. Only root can see them. */
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { join } from 'node:path'
import { unlessGone } from '../os/processes.ts'

/** The classes, programs and servers that the peer runs itself are all in this unit. */
export const PEER_UNIT = 'upstart-peer.service'
/** An instance of the root agent counts as a part of the peer, because only the end of the peer's connection replaces it. */
const AGENT_UNIT = /(?<=\/)upstart-agent@[^/\n]+\.service/g

/** Where packages install. The peer's own releases are left to `host update`. */
const PACKAGED = /^\/(usr|lib\w*|s?bin|opt(?!\/upstart-))\//
/** The kernel may show a replaced file under the temporary name that dpkg has given it. */
const DELETED = /^(\/.*?)(?:\.dpkg-(?:new|tmp))? \(deleted\)$/

/**
 * Returns the replaced files of each unit that has any. A script that an interpreter has read and closed leaves no trace.
 * @param root the directory that contains `proc` and `usr`
 * @throws Error if a process cannot be read
 */
export function findReplacedFiles(units: readonly string[] | 'all', root = '/'): Record<string, string[]> {
  const found: Record<string, string[]> = {}
  for (const pid of readdirSync(join(root, 'proc')).filter((name) => /^\d+$/.test(name)))
    unlessGone(() => {
      const directory = join(root, 'proc', pid)
      const groups = readFileSync(join(directory, 'cgroup'), 'utf8').replace(AGENT_UNIT, PEER_UNIT).split(/[/\n]/)
      const unit = groups.find((one) => (units === 'all' ? one.endsWith('.service') : units.includes(one)))
      const paths = unit === undefined ? [] : listReplaced(directory, root)
      if (paths.length > 0) found[unit!] = [...new Set([...(found[unit!] ?? []), ...paths])].sort()
    })
  return found
}

function listReplaced(directory: string, root: string): string[] {
  const maps = readFileSync(join(directory, 'maps'), 'utf8')
  const mapped = [...maps.matchAll(/^\S+ (\S+) \S+ \S+ \S+ +(\/.*)$/gm)].map(([, permissions, name]) => ({
    name: name!,
    isCode: permissions!.includes('x')
  }))
  // Java reads its archives through descriptors.
  const open = readdirSync(join(directory, 'fd')).map((descriptor) => ({
    name: unlessGone(() => readlinkSync(join(directory, 'fd', descriptor))) ?? '',
    isCode: false
  }))
  return [...mapped, ...open].flatMap(({ name, isCode }) => {
    const path = DELETED.exec(name)?.[1]
    if (path === undefined || !PACKAGED.test(path)) return []
    // A library may have its version in its name. Any other file without a successor is a temporary file of the server.
    return isCode || path.endsWith('.jar') || (path.startsWith('/usr/') && existsSync(join(root, path))) ? [path] : []
  })
}
