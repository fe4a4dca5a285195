/** The 'upstart-peer' entry point, for authors of objects, adapters, migrations and upgrades. */
export { CallError, type CallErrorName, Refusal, type RefusalName } from './errors.ts'
export type { ScheduleAnswer, ScheduleContext, ScheduledPeer } from './schedule/custom-api.ts'
export {
  after,
  all,
  any,
  at,
  byClass,
  byLabel,
  canary,
  custom,
  type Duration,
  deadline,
  domains,
  gradual,
  guard,
  immediately,
  lock,
  manual,
  never,
  not,
  notWhile,
  quiet,
  random,
  rolling,
  sequence,
  signalled,
  waves,
  where,
  window
} from './schedule/dsl.ts'
export type { Condition, Constraint, Schedule } from './schedule/schedule.ts'
export {
  defineUpgrade,
  type FirstUpgrade,
  type Hosts,
  type LaterUpgrade,
  type NewClass,
  type NewServer,
  type ObjectCommand,
  type ReplacingClass,
  type ReplacingServer,
  type TransformCommand,
  type UpgradeDefinition
} from './upgrade/define.ts'
export type { Interface, Manifest, MethodDeclaration } from './upgrade/manifest.ts'
export type { ServerCommand, ServerRecipe, StopSignal } from './upgrade/server-recipe.ts'
export type { UnitRecipe } from './upgrade/unit-recipe.ts'
export { type Adapter, type AdapterClass, type AdapterOptions, adapterOf } from './versions/adapter.ts'
export type * from './versions/author-api.ts'
export { mutator, observer } from './versions/provided-kinds.ts'
export type { TypedStore } from './versions/typed-state.ts'
