/** Reads the kernel's table of mounts and /etc/fstab. Neither touches a mounted file system, so neither can hang. */
import { join, relative } from 'node:path'

export interface Mount {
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
    const [, , device, root, point] = fields
    if (point === undefined) return []
    const type = fields[fields.indexOf('-') + 1]!
    return [{ device: device!, root: unescapeMountField(root!), point: unescapeMountField(point), type }]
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

/** Lists the mount points, other than the root, that are mounted at boot. @param text the contents of /etc/fstab */
export function listBootMounts(text: string): string[] {
  return text.split('\n').flatMap((line) => {
    const [device = '', place = '', , options = ''] = line.trim().split(/\s+/)
    if (device.startsWith('#') || options.split(',').includes('noauto')) return []
    const point = unescapeMountField(place).replace(/\/+$/, '')
    return point.startsWith('/') ? [point] : []
  })
}
