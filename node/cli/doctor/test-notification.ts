/**
 * Implements `doctor --test-notification`. The peer sends the message itself, so the test covers its account, its
 * proxy and the restrictions of its unit.
 */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, ITS_HOST, option, step, upstart } from '../../../src/remedy.ts'
import { readLocalToken } from '../../peer/keys/peer-key.ts'
import { NOTIFY_FIX } from '../../peer/status/problems/client-kinds.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import type { Connection } from '../connection.ts'
import { bad, concerning, type Finding, good } from './finding.ts'

/** @param data the peer's data directory, if the command runs on its host */
export async function testNotification(connection: Connection, data: string | undefined): Promise<Finding> {
  const token = data === undefined ? null : (await readLocalToken(data)).token
  const { peer, name } = await connection.status()
  const sender = nameOf({ peer, name })
  const result = await connection.testNotification(token).catch(toRefusal)
  const failed = (why: string, fix: Parameters<typeof bad>[2]): Finding =>
    bad('notify', `the test message of ${sender} was not delivered: ${why}`, fix)
  if (result instanceof Refusal) {
    if (result.code !== 'Unsigned') throw result
    return failed(result.problem, advise('repair', 'run', upstart`doctor --test-notification --data DIR`, ITS_HOST))
  }
  if (result.outcome === 'unset')
    return failed(result.text, [
      option(
        'inspect',
        'if another peer sends the notifications',
        step('run', upstart`doctor --test-notification`, ITS_HOST)
      ),
      option('repair', 'otherwise', step('set "notify", as docs/tasks/monitoring.md describes'))
    ])
  const finding =
    result.outcome === 'failed'
      ? failed(result.text, NOTIFY_FIX)
      : good('notify', `${sender} has sent a test message: ${result.text}`)
  return concerning(finding, { kind: 'notify', subject: { peer } })
}
