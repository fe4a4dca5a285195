/** Shows the age of a peer's last good backup in `upstart doctor`. If backups have stopped, that problem takes the place of this line. */
import { formatCommand, upstart } from '../../../src/remedy.ts'
import { formatElapsed } from '../../../src/schedule/duration.ts'
import { concerning, type Finding, good } from './finding.ts'

/** All times are Unix times in milliseconds. */
export function backupFinding(peer: string, lastGoodAt: number | undefined, now: number): Finding {
  const text =
    lastGoodAt === undefined
      ? `no backup is recorded; to make one, run this on its host: ${formatCommand(upstart`backup DIRECTORY`)}`
      : `the last good backup was made ${formatElapsed(Math.max(0, now - lastGoodAt))} ago`
  return concerning(good('backup', text), { kind: 'backup', subject: { peer } })
}
