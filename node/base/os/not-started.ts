/**
 * The host could not start a process, so the hosted code is not at fault (SPEC L20). The daemon recognizes this error by name,
 * because its class is lost in IPC.
 */
export class NotStarted extends Error {
  override readonly name = 'NotStarted'
  /** The two parts of the message. IPC carries only the whole message, which then counts as the problem. */
  readonly problem: string
  readonly fix: string | undefined
  constructor(problem: string, options: { fix?: string | undefined; cause?: unknown } = {}) {
    super(options.fix === undefined ? problem : `${problem}; ${options.fix}`, options)
    this.problem = problem
    this.fix = options.fix
  }
}
