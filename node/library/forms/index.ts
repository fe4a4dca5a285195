/** What authors import from 'upstart-peer/forms': how the state of a class differs from that of the version before (SPEC V15). */
export { handOver } from './adapter-state.ts'
export {
  type EntryForm,
  type EntryForms,
  type FormOptions,
  nextForm,
  type StateForm,
  type StatefulClass
} from './form.ts'
export { withOlderAdapters } from './older-adapters.ts'
export { futureOf, pastOf } from './simulation.ts'
export { type Entries, formSpec } from './specification.ts'
export { transformOf } from './transform.ts'
