/** The input and the output of the functions that look for concerns. */
import type { Concern, LineageHealth, Status } from './status.ts'

/** The status from which the concerns follow. */
export type Known = Omit<Status, 'concerns' | 'headline'> & { health: LineageHealth[] }
/** A concern in which the fields that are empty may be missing. */
export type Found = Omit<Concern, 'peers' | 'object' | 'version'> & Partial<Concern>
