/** Handles the results of earlier releases, which `upstart sim merge` accepts although they lack some measures (SPEC J3). */

import { countUpgrading } from '../checks/measures.ts'
import type { Point } from '../checks/time-series.ts'
import type { Outcome } from './outcome.ts'

/** Returns whether a result has the measures of downtime, load and traffic that the planning reports need. */
export const hasPlanningMeasures = ({ mostDown }: Outcome): boolean => mostDown !== undefined

/** Returns the number of peers that are not serving. Earlier releases counted only the peers that are down for an upgrade. */
export const countDown = (point: Point): number => point.down ?? countUpgrading(point)
