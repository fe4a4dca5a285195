/**
 * Tells the core which restart orders come from `upstart secrets` and may pass offline members (SPEC S53). An order has no room for
 * that fact, so the command writes it to the host before it sends the order. The mark names a single order, so a mark that an
 * interrupted command has left behind has no effect on `upstart restart`.
 */
import { readFileSync } from 'node:fs'
import type { Logger } from 'pino'
import { unlessMissing } from '../../../../src/error-codes.ts'
import type { OrderMark } from '../../../../src/overlay/protocol/turn.ts'
import { isManagedSecrets } from '../../../../src/upgrade/managed-secrets.ts'
import { locateSecrets } from '../../../library/program/host-variables.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'

/** `mark_order` in `scripts/deploy/secrets.sh` writes the mark. */
export function isOrderMarked(secretsFile: string, { run, sequence }: Pick<OrderMark, 'run' | 'sequence'>): boolean {
  return unlessMissing(() => readFileSync(`${secretsFile}.order`, 'utf8'), '') === `${run} ${sequence}\n`
}

/** Returns a function to be called after each step of the core. It examines each order once. */
export function createOrderReader(
  { core, post }: Pick<RunningCore, 'core' | 'post'>,
  log: Pick<Logger, 'warn'>
): () => void {
  const examined = new WeakSet<OrderMark>()
  const examine = (order: OrderMark): void => {
    const { object, sequence } = order
    const files = new Set(core.log.schema.versions(object).flatMap(({ upgrade }) => upgrade.needs?.files ?? []))
    if ([...files].filter(isManagedSecrets).some((file) => isOrderMarked(locateSecrets(file), order)))
      post({ type: 'pass-offline', object, sequence })
  }
  return () => {
    for (const order of core.waitingOrders) {
      if (examined.has(order)) continue
      examined.add(order)
      try {
        examine(order)
      } catch (error) {
        log.warn({ error }, 'the mark of "upstart secrets" cannot be read, so the restart waits for offline members')
      }
    }
  }
}
