/** The 'upstart-peer/spec' entry point, for authors of specifications. */
export { anyOrder, near } from './model/accepted-answers.ts'
export { fresh } from './model/opaque.ts'
export {
  type Accepts,
  alike,
  type Domain,
  defineSpec,
  defineType,
  domain,
  type Kinds,
  type MadeUp,
  type MadeUpForm,
  type MutatorModel,
  type ObserverModel,
  type OtherClasses,
  oneOf,
  type PairShadow,
  type Specification,
  type SpecificationInit,
  type TypeModel,
  undetermined,
  type Words
} from './model/specification.ts'
