/**
 * The one shape of everything that needs an operator's attention. A problem is data. Its words come from the table
 * in `kinds.ts`, and the status, `doctor`, `explain`, `wait`, the dashboard, the metrics and the alerts are views of one list.
 * The kind and the subject identify a problem, so two sources that find the same problem yield one entry.
 */
import type { Remedy } from '../../../../src/remedy.ts'

/**
 * - `bad`: something does not work.
 * - `poor`: something is degraded, or will stop working soon.
 * - `asks`: nothing is wrong, but an upgrade is waiting for an operator's decision.
 */
export type Severity = 'bad' | 'poor' | 'asks'

/** The severities, worst first. */
export const SEVERITIES: readonly Severity[] = ['bad', 'poor', 'asks']

/** What a problem is about. An empty subject is the whole fleet. */
export interface Subject {
  peer?: string
  object?: string
  version?: number
  /**
   * Distinguishes problems that are otherwise alike, such as those of two listeners. Another peer may have chosen it, so it never
   * appears in a fix.
   */
  name?: string
}

export type Facts = Readonly<Record<string, string | number | boolean | undefined>>

export interface Problem<KindFacts = Facts> {
  /** A key of `PROBLEM_KINDS`, or a kind that only a later release knows. */
  kind: string
  subject: Subject
  severity: Severity
  /** When the problem began, or else when this peer first saw it, in ISO 8601 format. */
  since: string
  facts: KindFacts
  /** The peers that are affected, if the subject is not a peer. */
  peers?: string[]
  /** Free text about the cause, such as an error or a service's output. It may hold users' data, and no code interprets it. */
  detail?: string
  /** Words that replace the text of the table: those of the peer that published the problem, or the name of a setting. */
  quote?: string
  /** A more specific fix than that of the table. Only the peer's own sources set it, and it is never published. */
  advice?: Remedy
  /** The setting that does not work, if the problem is one of this peer's own settings. */
  setting?: { source: string; value: string }
}

/** A problem as a source returns it. The caller adds the kind and, unless the source knows it, the time. */
export type Observation<KindFacts = Facts> = Omit<Problem<KindFacts>, 'kind' | 'since'> & { since?: string }

/** What an operator is told about a problem. */
export interface Wording {
  /** What is wrong, as a sentence without a full stop. */
  text: string
  /** The cause, as one clause, or null if it is unknown or already part of `text`. */
  cause: string | null
  /** What to do, with the command. */
  fix: string
  /** The options from which `fix` is rendered. */
  remedy: Remedy
  /** Whether client requests fail or are slow as a result. */
  affectsClients: boolean
}

/** A problem with its words, as the status lists it. */
export interface DescribedProblem extends Pick<Problem, 'kind' | 'subject' | 'severity' | 'since' | 'facts'>, Wording {
  /** The result of `keyOf`. It is the same at every peer, and stays the same while the problem lasts. */
  key: string
  /** The ids of the affected peers. */
  peers: string[]
  /** The subject and the constant title of the kind. It holds no users' data, so it may be stored or sent elsewhere. */
  summary: string
}

export const keyOf = ({ kind, subject: { peer, object, version, name } }: Pick<Problem, 'kind' | 'subject'>): string =>
  [kind, peer, object, version, name].join('/').replace(/\/+$/, '')

export const affectedPeers = ({ subject, peers = [] }: Pick<Problem, 'subject' | 'peers'>): string[] =>
  subject.peer === undefined ? peers : [subject.peer, ...peers]

/** Remembers when each current problem was first seen. A problem that ends is forgotten, so its return counts as a new problem. */
export class Onsets {
  #known = new Map<string, Problem>()

  /** The problems that were dated last. */
  get current(): Problem[] {
    return [...this.#known.values()]
  }

  /**
   * Dates the problems that have no time yet, and keeps the last of several problems with one key.
   * @param found all current problems
   * @param now the current time in ISO 8601 format
   */
  date(found: readonly (Observation & { kind: string })[], now: string): Problem[] {
    const dated = new Map<string, Problem>()
    for (const one of found) {
      const key = keyOf(one)
      dated.set(key, { ...one, since: one.since ?? this.#known.get(key)?.since ?? now })
    }
    this.#known = dated
    return this.current
  }
}
