/**
 * The 'upstart-peer/forms' entry point, with which authors describe how the state of a class differs from that of the previous
 * version (SPEC V15).
 */
export { handOver } from './adapter-state.ts'
export {
  type EntryForm,
  type EntryForms,
  type FormOptions,
  nextForm,
  type StateForm,
  type StatefulClass
} from './form.ts'
export { inSteps, type MigrationStep } from './in-steps.ts'
export { withOlderAdapters } from './older-adapters.ts'
export { futureOf, pastOf } from './simulation.ts'
export { type Entries, formSpec } from './specification.ts'
export { transformOf } from './transform.ts'
