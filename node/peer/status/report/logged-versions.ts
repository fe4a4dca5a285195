/** Finds versions in the upgrade log of a status. An abridged status has gaps, so the position of a version is not its number. */

import { countBelow } from '../../../../src/upgrade/version-order.ts'
import type { LoggedUpgrade, Status } from './status.ts'

type Logged = Pick<Status, 'log'>

export function findLogged({ log }: Logged, version: number): LoggedUpgrade | undefined {
  const found = log[countBelow(log, version)]
  return found?.version === version ? found : undefined
}

export const listLoggedAfter = ({ log }: Logged, version: number): LoggedUpgrade[] =>
  log.slice(countBelow(log, version + 1))

/** Yields the versions after `version`, up to and including `last`. */
export function* walkLoggedAfter({ log }: Logged, version: number, last: number): Iterable<LoggedUpgrade> {
  for (let at = countBelow(log, version + 1); at < log.length && log[at]!.version <= last; at++) yield log[at]!
}
