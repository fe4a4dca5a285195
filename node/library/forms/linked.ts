/**
 * Runtime support for stateful classes (SPEC V15). The modules that `pack` generates for those classes import this file, so it
 * is included in bundles.
 */

export { exact } from '../../../src/versions/exact-context.ts'
export { sameRelease } from '../../../src/versions/form-methods.ts'
export { withFormKeys } from '../replicated/form-keys.ts'
export { handOver, throughSkipped } from './adapter-state.ts'
export { forwarding, forwardingIfCompatible } from './forwarding.ts'
export { formOf, keepsEntries, linkedClass } from './linked-class.ts'
export { passingForms } from './older-adapters.ts'
export { restingOn } from './requests.ts'
export { simulationOf } from './simulation.ts'
export { stepTo, transformBy } from './transform.ts'
export { withContext } from './with-context.ts'
export { linkedTransform } from './written-transform.ts'
