/** Finds the units whose processes still use programs or libraries that an update has replaced. Only root can see them. */
import { readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { unlessCode, unlessMissing } from '../../../../src/error-codes.ts'
import { unlessGone } from '../../../base/os/processes.ts'

/** The classes, programs and servers that the peer runs itself are all in this unit. */
export const PEER_UNIT = 'upstart-peer.service'
/** An instance of the root agent counts as a part of the peer, because only the end of the peer's connection replaces it. */
const AGENT_UNIT = /(?<=\/)upstart-agent@[^/\n]+\.service/g

/** Where packages install. The peer's own releases are left to `host update`. */
const PACKAGED = /^\/(usr|lib\w*|s?bin|opt(?!\/upstart-))\//
/** The kernel may show a replaced file under the temporary name that dpkg has given it. */
const DELETED = /^(\/.*?)(?:\.dpkg-(?:new|tmp))? \(deleted\)$/

const PACKAGE_LISTS = 'var/lib/dpkg/info'

/** A library or its directory may have a version in its name, and dpkg may know a file with or without /usr. */
const withoutVersions = (path: string): string => path.replace(/^\/usr\//, '/').replaceAll(/\d+([._+~-]\d+)*/g, '#')

/** Returns the packages that have installed each of the files, or a file whose path differs only in its version numbers. */
export function findOwners(paths: readonly string[], root = '/'): Map<string, string[]> {
  const owners = new Map(paths.map((path) => [path, [] as string[]]))
  const wanted = Map.groupBy(owners.keys(), withoutVersions)
  const lists = paths.length === 0 ? [] : unlessMissing(() => readdirSync(join(root, PACKAGE_LISTS)), [])
  for (const list of lists.filter((name) => name.endsWith('.list'))) {
    const files = unlessMissing(() => readFileSync(join(root, PACKAGE_LISTS, list), 'utf8'), '').split('\n')
    for (const path of new Set(files.flatMap((file) => wanted.get(withoutVersions(file)) ?? [])))
      owners.get(path)!.push(list.replace(/(:.*)?\.list$/, ''))
  }
  return owners
}

/**
 * A server may unpack a library and delete it, as Java's native libraries do. A deleted file therefore counts only if root has
 * put another file in its place, or if a package has its successor.
 */
function selectReplaced(deleted: readonly string[], root: string): Set<string> {
  const administrator = statSync(root).uid
  const ownerOf = (path: string) => unlessCode(() => statSync(join(root, path)).uid, undefined, 'ENOENT', 'ENOTDIR')
  const doubtful = deleted.filter((path) => ownerOf(path) !== administrator)
  const packages = findOwners(doubtful, root)
  return new Set(deleted.filter((path) => packages.get(path)?.length !== 0))
}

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
      const paths = unit === undefined ? [] : listDeleted(directory)
      if (paths.length > 0) found[unit!] = [...new Set([...(found[unit!] ?? []), ...paths])].sort()
    })
  const replaced = selectReplaced([...new Set(Object.values(found).flat())], root)
  const selected = Object.entries(found).map(
    ([unit, paths]) => [unit, paths.filter((one) => replaced.has(one))] as const
  )
  return Object.fromEntries(selected.filter(([, paths]) => paths.length > 0))
}

function listDeleted(directory: string): string[] {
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
    return isCode || path.endsWith('.jar') || path.startsWith('/usr/') ? [path] : []
  })
}
