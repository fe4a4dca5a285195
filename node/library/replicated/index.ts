/** The 'upstart-peer/replicated' entry point, for classes whose state is replicated across a group (SPEC E). */
export { type Form, type FormChange, firstForm, nextForm } from './form.ts'
export { amongMembers, mutator, observer, Replicated } from './replicated.ts'
export { simulationOf } from './simulation.ts'
export type { Changed, Changes, ChangesQuery, KeyQuery } from './values.ts'
