/** Reads the kernel's table of mounts and /etc/fstab. Neither touches a mounted file system, so neither can hang. */
import { join, relative } from 'node:path'

export interface Mount {
  id: string
  /** The id of the mount that this one is mounted on. */
  parent: string
  device: string
  /** The directory within the device that this mount exposes. */
  root: string
  point: string
  type: string
}

/** Decodes a field of a mount table, in which spaces and other special characters are written as octal escapes. */
export const unescapeMountField = (field: string): string =>
  field.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)))

/** @param text the contents of /proc/PID/mountinfo */
export function parseMounts(text: string): Mount[] {
  return text.split('\n').flatMap((line) => {
    const fields = line.split(' ')
    const [id, parent, device, root, point] = fields
    if (point === undefined) return []
    const type = fields[fields.indexOf('-') + 1]!
    return [
      {
        id: id!,
        parent: parent!,
        device: device!,
        root: unescapeMountField(root!),
        point: unescapeMountField(point),
        type
      }
    ]
  })
}

export const isBelow = (path: string, directory: string): boolean =>
  directory === '/' || path === directory || path.startsWith(`${directory}/`)

/**
 * Lists the mounts other than the root that a path is on or below, outermost first. systemd mounts a directory onto itself to make it
 * writable, and an automounter only stands for a mount. Neither counts.
 */
export function listMountsAbove(path: string, mounts: readonly Mount[]): Mount[] {
  const above = mounts.filter(({ point, type }) => isBelow(path, point) && type !== 'autofs')
  const isOntoItself = ({ device, root, point }: Mount): boolean =>
    above
      .filter((outer) => outer.device === device && outer.point.length < point.length)
      .some((outer) => join(outer.root, relative(outer.point, point)) === root)
  return above.filter((one) => one.point !== '/' && !isOntoItself(one)).sort((a, b) => a.point.length - b.point.length)
}

/** Lists the mounts through which the kernel reaches a path, outermost first. The path is on the last one. */
function traceMounts(path: string, mounts: readonly Mount[]): Mount[] {
  const above = mounts.filter(({ point }) => isBelow(path, point)).sort((a, b) => a.point.length - b.point.length)
  const trace = above.slice(0, 1)
  for (const { id } of trace) {
    const next = above.find((one) => one.parent === id && !trace.includes(one))
    if (next !== undefined) trace.push(next)
  }
  return trace
}

const locateOn = ({ device, root, point }: Mount, path: string): string =>
  `${device} ${join(root, relative(point, path))}`

/** Returns the device of a path and its place on that device, which can be compared between mount namespaces. */
export function locatePath(path: string, mounts: readonly Mount[]): string | undefined {
  const mount = traceMounts(path, mounts).at(-1)
  return mount && locateOn(mount, path)
}

/**
 * Whether a path is on a mount that hides its own replacement. A mount stays in a namespace in which something is mounted below it,
 * and the kernel puts the host's next mount underneath it. The table lists mounts in the order of their creation.
 */
export function hidesReplacement(path: string, mounts: readonly Mount[]): boolean {
  const trace = traceMounts(path, mounts).filter(({ point }) => point !== '/')
  const newest = mounts.findLast((one) => trace.includes(one))
  if (newest === undefined) return false
  const isCovered = trace[trace.indexOf(newest) + 1]?.point === newest.point
  return isCovered && locateOn(newest, path) !== locatePath(path, mounts)
}

/** Lists the mount points, other than the root, that are mounted at boot. @param text the contents of /etc/fstab */
export function listBootMounts(text: string): string[] {
  return text.split('\n').flatMap((line) => {
    const [device = '', place = '', , options = ''] = line.trim().split(/\s+/)
    if (device.startsWith('#') || options.split(',').includes('noauto')) return []
    const point = unescapeMountField(place).replace(/\/+$/, '')
    return point.startsWith('/') ? [point] : []
  })
}
