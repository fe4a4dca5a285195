/**
 * Keeps a peer whose disk is not mounted from starting afresh on the empty mount point. The evidence of an earlier
 * peer has to lie outside of the data directory.
 */
import { existsSync } from 'node:fs'
import { Refusal } from '../../../src/errors.ts'
import { option, step, system, upstart } from '../../../src/remedy.ts'
import type { Configuration } from '../../peer/config/settings.ts'
import { holdsNoPeer } from '../../peer/store/data-directory.ts'

/** @param file the configuration file, if there is one @throws Refusal `Usage` */
export function refuseMissingDisk(
  { data, ticket }: Pick<Configuration, 'data' | 'ticket'>,
  file: string | undefined
): void {
  if (!holdsNoPeer(data)) return
  // A ticket is issued for an existing key. An open fleet has no tickets, so the systemd unit also leaves a mark after each start.
  const evidence = [ticket, file && `${file}.started`].filter(
    (path): path is string => path != null && existsSync(path)
  )
  if (evidence.length === 0) return
  const problem = `${data} has neither a key nor data, although ${evidence[0]} shows that a peer was set up here. Is its disk mounted? Nothing was created`
  throw new Refusal('Usage', problem, {
    fix: [
      option('repair', null, step('mount the disk, and start the peer again')),
      option('repair', 'if the data is lost', step('restore a backup', upstart`restore BACKUP --data ${data}`)),
      option(
        'force',
        'to start a new peer instead',
        step('delete the traces of the earlier peer', system`rm ${evidence}`)
      )
    ]
  })
}
