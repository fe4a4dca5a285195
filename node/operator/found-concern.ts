/** The input and the output of the functions that look for concerns. */
import type { Concern, LineageHealth, Status } from './status.ts'

/** The part of the status from which concerns are derived. */
export type Known = Omit<Status, 'concerns' | 'headline'> & { health: LineageHealth[] }
/** A concern whose empty fields may be omitted. */
export type Found = Omit<Concern, 'cause' | 'peers' | 'object' | 'version'> & Partial<Concern>
