/** Words the reasons why a directory cannot serve as a volume (SPEC Y61). */
import { formatCommand, upstart } from '../../../../src/remedy.ts'
import { toWritePermission } from '../../../../src/upgrade/application/volumes.ts'
import type { AbsentMount } from './mount-memory.ts'

export interface VolumeFault {
  /** Other peers derive their advice from it. */
  reason: 'forbidden' | 'missing' | 'unmounted' | 'hanging' | 'denied' | 'read-only' | 'replaced' | 'pinned' | 'other'
  /** A predicate, whose subject is the directory. */
  cause: string
  fix: string
}

const formatAllowing = (directory: string): string =>
  formatCommand(upstart`host set ${`allow+=${toWritePermission(directory)}`}`)

export const HANGING: VolumeFault = {
  reason: 'hanging',
  cause: 'does not respond',
  fix: 'check its mount and the server behind it'
}

export const PINNED: VolumeFault = {
  reason: 'pinned',
  cause: "has been replaced, and the peer's unit still has the earlier directory",
  fix: 'restart the peer'
}

export const describeForbidden = (directory: string): VolumeFault => ({
  reason: 'forbidden',
  cause: 'is not allowed on this host',
  fix: `run "${formatAllowing(directory)}"`
})

export const describeOwn = (own: string): VolumeFault => ({
  reason: 'other',
  cause: `overlaps with ${own}, which belongs to the peer`,
  fix: 'choose another directory'
})

export const describeUnchecked = (failure: string): VolumeFault => ({
  reason: 'other',
  cause: `could not be checked: ${failure}`,
  fix: "check the host's memory, disk and limits"
})

export const describeUnmounted = ({ point, record }: AbsentMount): VolumeFault => ({
  reason: 'unmounted',
  cause: 'is not mounted',
  fix: `mount ${point}. If the directory has moved on purpose, ${record === undefined ? 'correct /etc/fstab' : `delete ${record}`}`
})

export const describeReplaced = (object: string): VolumeFault => ({
  reason: 'replaced',
  cause: 'has been replaced or mounted again, and the service still has the earlier directory',
  fix: `run "${formatCommand(upstart`restart ${object}`)}"`
})

export function describeError(directory: string, code: string): VolumeFault {
  switch (code) {
    case 'ENOENT':
      return { reason: 'missing', cause: 'does not exist', fix: 'mount or create it; the peer never creates it' }
    case 'ENOTDIR':
      return { reason: 'other', cause: 'is not a directory', fix: 'correct the path' }
    case 'EACCES':
    case 'EPERM':
      return {
        reason: 'denied',
        cause: 'is not writable for the peer',
        fix: `give it to the peer's account, which has the user id ${process.getuid?.()}`
      }
    case 'EROFS':
      return {
        reason: 'read-only',
        cause: 'is read-only for the peer',
        fix: `mount it for writing, and run "${formatAllowing(directory)}", which arranges the peer's unit`
      }
    default:
      return { reason: 'hanging', cause: `cannot be used (${code})`, fix: HANGING.fix }
  }
}
