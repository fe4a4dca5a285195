/** Checks in advance for problems that would otherwise appear only after the service has stopped. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { sayBytes } from '../../../src/format.ts'
import { isWithin } from '../../base/files/byte-paths.ts'
import type { Pair } from '../../base/files/mirror.ts'
import { allocatedBytes, freeBytes, sizeOf } from '../../base/files/state-files.ts'
import { type Holder, holdersOf } from '../../base/os/listening-ports.ts'
import { listBootMounts, parseMounts } from '../../base/os/mount-table.ts'
import { runProgram } from '../../base/os/processes.ts'
import { HOST_DEFAULTS } from '../../peer/processes/options.ts'
import type { Journal } from './journal.ts'
import { findUnitOfProcess } from './old-service.ts'

/** @throws Refusal `NoSpace` if there is not enough room for the data that has not been copied yet */
export async function checkSpace(pairs: readonly Pair[]): Promise<void> {
  const missing = new Map<string, number>()
  for (const { from, to } of pairs) {
    const place = findExistingAncestor(to)
    missing.set(place, (missing.get(place) ?? 0) + (await measureBytes(from)) - (await measureBytes(to)))
  }
  for (const [place, bytes] of missing) {
    const free = freeBytes(place)
    const needed = bytes + HOST_DEFAULTS.reserveBytes
    if (bytes <= 0 || free >= needed) continue
    const text = `the copy needs ${sayBytes(needed)}, but only ${sayBytes(free)} are free at ${place}`
    throw new Refusal('NoSpace', text, { fix: 'free up some space, then run the command again' })
  }
}

/**
 * Checks that the disks of these paths are mounted. Data copied to an empty mount point would be hidden by a later mount, and
 * the service would continue with stale data.
 * @param table the file that lists the disks mounted at boot
 * @throws Refusal
 */
export function checkMounts(paths: readonly string[], table = '/etc/fstab'): void {
  if (process.platform !== 'linux' || !existsSync(table)) return
  const mounted = new Set(parseMounts(readFileSync('/proc/self/mountinfo', 'utf8')).map(({ point }) => point))
  for (const point of listBootMounts(readFileSync(table, 'utf8'))) {
    const path = paths.find((one) => isWithin(one, point))
    if (path === undefined || mounted.has(point)) continue
    throw new Refusal('DiskFailure', `${path} is on a disk that is not mounted (${point} in ${table})`, {
      fix: 'mount the disk, then run the command again'
    })
  }
}

/** Returns the path itself if it exists, and otherwise its nearest existing ancestor. */
export const findExistingAncestor = (path: string): string =>
  existsSync(path) ? path : findExistingAncestor(dirname(path))

async function measureBytes(path: string): Promise<number> {
  const status = statSync(path, { throwIfNoEntry: false })
  if (status === undefined) return 0
  return status.isDirectory() ? await sizeOf(path) : allocatedBytes(status)
}

/** @throws Refusal if the port would still be held by another program after the stop command */
export async function checkPort({ port, unit, commands }: Pick<Journal, 'port' | 'unit' | 'commands'>): Promise<void> {
  if (port === null) return
  const holders = holdersOf(port)
  const isSystemd = ({ pid, name }: Holder): boolean => pid === 1 && name === 'systemd'
  if (holders.some(isSystemd)) {
    const socket = await findSocketUnit(port)
    if (socket === undefined || commands.stop.includes(socket)) return
    throw new Refusal(
      'Usage',
      `port ${port} belongs to ${socket}, and ${unit === undefined ? 'the --stop command' : `stopping ${unit}`} does not stop that socket unit`,
      { fix: 'use --unit with the service that this socket unit starts' }
    )
  }
  if (unit === undefined) return
  for (const { pid, name } of holders) {
    const other = findUnitOfProcess(pid)
    // The process may be gone already, because a forking server has short-lived children.
    if (other === unit || !existsSync(`/proc/${pid}`)) continue
    const [whose, fix] =
      other === undefined ? ['', '--port with the port of that unit'] : [` of ${other}`, `--unit ${other}`]
    throw new Refusal('Usage', `port ${port} belongs to process ${pid} (${name})${whose}, not to ${unit}`, {
      fix: `use ${fix}`
    })
  }
}

/** Returns the socket unit that listens on a port, according to `systemctl list-sockets`. */
async function findSocketUnit(port: number): Promise<string | undefined> {
  const { stdout } = await runProgram('systemctl', ['list-sockets', '--full', '--plain', '--no-legend'])
  const line = stdout.split('\n').find((one) => one.trim().split(/\s+/)[0]?.endsWith(`:${port}`))
  return line?.trim().split(/\s+/)[1]
}
