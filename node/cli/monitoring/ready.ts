/**
 * Implements `ready`, which waits until the servers of the local peer are ready, so that a script can continue with
 * the next host.
 */

import { existsSync } from 'node:fs'
import { Refusal } from '../../../src/errors.ts'
import { openFilesBelow } from '../../base/os/open-files.ts'
import { readServerReport } from '../../peer/status/report-files/local-reports.ts'
import { storeFile } from '../../peer/store/data-directory.ts'
import type { Answer, Terminal } from '../command-output.ts'
import { waitUntil } from './wait-until.ts'

const POLL_MS = 200

export interface ReadyOptions {
  data: string
  for: number
}

export async function waitUntilReady({ data, for: boundMs }: ReadyOptions, terminal: Terminal): Promise<Answer> {
  if (!existsSync(storeFile(data)))
    throw new Refusal('Usage', `no peer was ever started in ${data}, or this user cannot read that directory`, {
      fix: 'specify the data directory of the peer with --data, and run the command as root or with the account that the peer runs as'
    })
  return await waitUntil({ for: boundMs, interval: POLL_MS }, terminal, async () => {
    const report = await readServerReport(data)
    // A server that is not installed here yet is not a cluster member, so there is no need to wait for it.
    const installed = Object.entries(report?.servers ?? {}).filter(([, { version }]) => version > 0)
    const servers = installed.map(([name]) => name)
    const waits = installed.flatMap(([name, { serving, reason }]) =>
      serving ? [] : [`${name} is not ready${reason === '' ? '' : ` (${reason})`}`]
    )
    // There is no report if the peer has no servers or was just restored. In that case the peer counts as running if a process
    // has the peer's store open. The store's lock is not probed, because a probe could prevent the peer from starting.
    const isRunning = report?.isCurrent ?? openFilesBelow([storeFile(data)]).length > 0
    if (!isRunning || waits.length > 0) {
      const reason = isRunning ? waits.join('; ') : `the peer in ${data} is not running`
      return { isDone: false, json: { servers, reason }, text: reason }
    }
    const text = servers.map((name) => `${name} is ready`).join('\n') || 'this peer runs no servers'
    return { isDone: true, json: { servers }, text }
  })
}
