/** Says which objects a pause applies to. The dashboard uses this file, so it imports no schemas. */

/** One object on one peer, described by the fields that the scope of a pause can match. */
export interface PauseSubject {
  peer: string
  labels: Readonly<Record<string, string>>
  /** The object's class names before and after the upgrade. */
  classes: readonly (string | null)[]
}

/** The field `of` of a pause. */
interface PauseScope {
  peer?: string | undefined
  labels?: Readonly<Record<string, string>> | undefined
  class?: string | undefined
}

/** Whether a pause holds only certain hosts, so that the others can go on without them (SPEC S70). Its note plays no part. */
export const singlesOutHosts = (scope: PauseScope | null | undefined): boolean =>
  (scope?.peer ?? scope?.labels) !== undefined

export const appliesTo = (scope: PauseScope, subject: PauseSubject): boolean =>
  (scope.peer === undefined || scope.peer === subject.peer) &&
  (scope.class === undefined || subject.classes.includes(scope.class)) &&
  Object.entries(scope.labels ?? {}).every(([label, value]) => subject.labels[label] === value)
