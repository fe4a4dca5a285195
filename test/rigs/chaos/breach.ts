/** The violation of a law. */
export interface Breach {
  law: 1 | 2 | 3 | 4 | 5 | 6
  /** What stays the same when the failure is replayed. It contains no names of members, versions or times. */
  kind: string
  text: string
}
