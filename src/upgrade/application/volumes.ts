/**
 * Volumes, which are directories of the host that an application writes to, and that are outside of the peers' care (SPEC Y60). This
 * code is compiled into bundles, so it does not import the schema library.
 */

/** The host's directory for each path in the application's directory. */
export type Volumes = Readonly<Record<string, string>>

const WRITE = 'write:'

/** Returns the value of `allow` that permits a volume. It covers no subdirectory, which a service could replace with a symlink. */
export const toWritePermission = (directory: string): string => WRITE + directory

/** Returns the directories that these values of `allow` permit as volumes. */
export const listWritable = (allowed: readonly string[]): string[] =>
  allowed.filter((one) => one.startsWith(WRITE)).map((one) => one.slice(WRITE.length))

export const listWritePermissions = (volumes: Volumes = {}): string[] =>
  [...new Set(Object.values(volumes))].map(toWritePermission)

const isAtOrBelow = (path: string, directory: string): boolean =>
  directory === '/' || `${path}/`.startsWith(`${directory}/`)

/** Whether two paths are the same, or one contains the other. Neither has a trailing slash. */
export const areNested = (one: string, other: string): boolean => isAtOrBelow(one, other) || isAtOrBelow(other, one)

/** Returns the path of the volume that a path of the application is in. */
export const findVolume = (path: string, volumes: Volumes = {}): string | undefined =>
  Object.keys(volumes).find((one) => isAtOrBelow(path, one))

/** Repositories keep an empty directory by putting such a file into it. */
export const isPlaceholder = (path: string): boolean =>
  /(^|\/)(\.(gitkeep|keep|gitignore|placeholder)|\.?empty|delete\.me)$/.test(path)

/** The way from a directory that each host has for itself to a volume. */
export const adviseMove = (path: string, directory: string): string =>
  `copy ${path} from each host to ${directory}, then list /${path} in "scratch" once`

/** Returns the refusal's two parts if a volume would take the place of one of these files. */
export function describeHidden(
  files: readonly string[],
  volumes: Volumes = {}
): { problem: string; fix: string } | undefined {
  const hiding = Object.entries(volumes).find(([path]) => files.some((file) => isAtOrBelow(file, path)))
  return hiding && { problem: `the volume would hide what is stored in ${hiding[0]}`, fix: adviseMove(...hiding) }
}

/** Lists the paths at which a version has a volume, and another version has none or a different one. */
export const listAddedVolumes = (volumes: Volumes = {}, other: Volumes = {}): string[] =>
  Object.keys(volumes).filter((path) => other[path] !== volumes[path])

/** Whether a path is in a directory that may be a volume, where any system call of the peer could hang. */
export const isInWritable = (path: string, allowed: readonly string[]): boolean =>
  listWritable(allowed).some((directory) => isAtOrBelow(path, directory))
