/** Reads kills and other trouble from a record. A kill is published as a failure of the running version (SPEC X4). */
import type { ObjectRecord } from './version-vector.ts'

/**
 * Returns the kill of a server at the stop for the version that it now runs, unless an operator has retried that version (SPEC X4).
 * Any other failure concerns a version that the object does not run.
 */
export const findKill = ({
  version,
  failed
}: Pick<ObjectRecord, 'version' | 'failed'>): ObjectRecord['failed'][number] | undefined =>
  failed.find((one) => one.version === version)

/** Returns the number of consecutive crashes, if the object is unstable. A stored record of release 0.11.0 lists a kill as two crashes too. */
export const crashesOf = ({ crashes, why }: Pick<ObjectRecord, 'crashes' | 'why'>): number | undefined =>
  why?.kind === 'killed' ? undefined : crashes

/**
 * Whether something has gone wrong with an object that does not serve, or that stays behind its newest version. Records cannot gain a
 * field, and every release gives a reason in just that case.
 */
export const reportsTrouble = ({ reason }: Pick<ObjectRecord, 'reason'>): boolean => reason !== ''
