/** The two forms of a row in the table of problem kinds (`kinds.ts`). */

import { z } from 'zod'
import type { Remedy } from '../../../../src/remedy.ts'
import type { ConcernKind, Status } from '../report/status.ts'
import type { Facts, Observation, Problem } from './problem.ts'

/** The status from which problems are derived. It has the health, but not yet the problems, the forecast or the headline. */
export type Known = Status

interface CommonRow<KindFacts> {
  /** A few constant words that follow the name of the subject. */
  title: string
  /**
   * Chooses constant words for the cause, from facts that are not validated. The history and notifications show only these words
   * and the title. @default no cause is shown
   */
  publicCause?(facts: Facts): string | undefined
  /** A typical problem of the kind. A test follows it into every view. */
  example: Observation<KindFacts>
}

/**
 * A problem that only the affected peer can see, such as a full disk. A source in the daemon reports it, and the peer publishes
 * it in its annex. The reporting peer writes the text. The reading peer builds the fix, because operators run the commands that
 * they are shown, and another peer must not be able to choose those commands.
 */
export interface ReportedRow<Published = Facts, All = Published> extends CommonRow<All> {
  /** The released category, for `concerns` in the status and the `kind` label of `upstart_concerns`. */
  concern: ConcernKind | ((problem: Problem<Published>) => ConcernKind)
  /** The facts that are published. The reader validates them. Any other fact stays on the peer, and serves only the text. */
  facts: z.ZodType<Published> & { shape: object }
  /** @default the title */
  text?(problem: Problem<All>): string
  /** Steps on `ITS_HOST` are given the host of the reporting peer. */
  remedy(problem: Problem<Published>, status: Status): Remedy
  /** @default never */
  affectsClients?(problem: Problem<Published>): boolean
  /**
   * Whether the problem is a likely cause of the object's failures on this host. If so, the failures are not blamed on the version.
   * @default never
   */
  explainsFailures?(problem: Problem<Published>): boolean
  /** The peers that the problem is about, other than the reporting peer. @default none */
  otherPeers?(problem: Problem<Published>): string[]
  /** How long the problem must last before other peers are told. @default 0 */
  publishAfterMs?: number
}

/** What the rows of derived problems may look at. */
export interface Surroundings {
  status: Known
  /** Returns the fix of the host problem that explains why an object fails on a peer, or undefined if there is none. */
  findHostFix(peer: string, object: string): Remedy | undefined
}

export interface Description<KindFacts> extends Surroundings {
  /** The problems that are described together, worst first. The list starts with the problem itself. */
  alike: readonly Problem<KindFacts>[]
  /** The peers that these problems affect. */
  peers: string[]
}

/** A problem that every peer derives from the records, annexes and statements that it knows, such as a halted roll-out. */
export interface DerivedRow<KindFacts = Facts> extends CommonRow<KindFacts> {
  /** The released category, for `concerns` in the status and the `kind` label of `upstart_concerns`. */
  concern: ConcernKind | ((problem: Problem<KindFacts>, description: Description<KindFacts>) => ConcernKind)
  /** The source. It returns the worst problem first. */
  find(surroundings: Surroundings): Observation<KindFacts>[]
  /** Problems with the same result are shown as one entry that names all their peers. @default each is shown alone */
  groupBy?(problem: Problem<KindFacts>): string
  text(problem: Problem<KindFacts>, description: Description<KindFacts>): string
  /** @default the detail */
  cause?(problem: Problem<KindFacts>, description: Description<KindFacts>): string | null
  remedy(problem: Problem<KindFacts>, description: Description<KindFacts>): Remedy
  /** @default never */
  affectsClients?(problem: Problem<KindFacts>, description: Description<KindFacts>): boolean
}

/** The type of an empty schema has an index signature, which would forbid every other fact. */
type AllFacts<Published, Example> = string extends keyof Published
  ? Example
  : Published & Omit<Example, keyof Published>

/** Unless its row says otherwise, a reported problem is a fault of a host, and publishes no facts. */
const DEFAULTS = { concern: 'host', facts: z.object({}) }
type Defaulted = keyof typeof DEFAULTS

/** Defines a reported kind. The types of the published facts come from the schema, and those of the other facts from the example. */
export function reportedKind<Published extends Facts, Example extends Facts>(
  row: Omit<ReportedRow<Published, NoInfer<AllFacts<Published, Example>>>, Defaulted | 'example'> &
    Partial<Pick<ReportedRow<Published>, Defaulted>> & { example: Observation<Example> }
): ReportedRow<Published, AllFacts<Published, Example>> {
  return { ...DEFAULTS, ...row } as unknown as ReportedRow<Published, AllFacts<Published, Example>>
}

/** Defines a derived kind. */
export const derivedKind = <KindFacts extends Facts = Record<never, never>>(
  row: DerivedRow<KindFacts>
): DerivedRow<KindFacts> => row
