/** What authors import from 'upstart-peer/replicated': state that a group keeps (SPEC E). */
export { type Form, type FormChange, firstForm, nextForm } from './form.ts'
export { amongMembers, mutator, observer, Replicated } from './replicated.ts'
export { simulationOf } from './simulation.ts'
export type { Changed, Changes, ChangesQuery, KeyQuery } from './values.ts'
