/** A failure of a request for which the agent knows what the operator should do. The peer shows the two parts separately. */
export class Correctable extends Error {
  readonly problem: string
  readonly fix: string

  constructor(problem: string, fix: string) {
    super(`${problem}; ${fix}`)
    this.problem = problem
    this.fix = fix
  }
}
