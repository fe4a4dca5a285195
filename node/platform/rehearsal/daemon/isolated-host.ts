/** The host of a peer's rehearsal. It never grants the network, and grants only those files which `Isolation` has selected. */
import type { Needs } from '../../../../src/upgrade/permissions.ts'
import type { AttachedCommand, Attachment, CommandPlan } from '../../../peer/process-protocol/command.ts'
import { COPY_DIRECTORY, type DatabaseCopy } from '../../../peer/process-protocol/database-copy.ts'
import type {
  ObjectPlan,
  ObjectProcess,
  Outward,
  TransformPlan,
  TransformProcess
} from '../../../peer/process-protocol/host.ts'
import type { Log } from '../../../peer/process-protocol/log-throttle.ts'
import type { HostOptions } from '../../../peer/processes/options.ts'
import { ProcessHost } from '../../../peer/processes/process-host.ts'
import type { Isolation } from './isolation.ts'

export class IsolatedHost extends ProcessHost {
  readonly #isolation: Isolation
  #databaseCopy: DatabaseCopy | undefined

  constructor(options: HostOptions, isolation: Isolation) {
    super({ ...options, allowed: isolation.allowed, substitutes: isolation.substitutes })
    this.#isolation = isolation
  }

  /** Lets the processes that start from now on reach the private copy of a database. */
  offerDatabase(copy: DatabaseCopy, socketDirectory: string): void {
    this.#databaseCopy = copy
    this.#isolation.substitutes.set(COPY_DIRECTORY, socketDirectory)
    this.allow([...this.#isolation.allowed, COPY_DIRECTORY])
  }

  #isolate<Plan extends { needs?: Needs | undefined }>(plan: Plan): Plan {
    const { files = [] } = this.#isolation.narrow(plan.needs)
    const databaseCopy = this.#databaseCopy
    if (databaseCopy === undefined) return { ...plan, needs: { files } }
    return { ...plan, needs: { files: [...files, COPY_DIRECTORY] }, databaseCopy }
  }

  override warm(plan: ObjectPlan, outward: Outward): Promise<ObjectProcess> {
    return super.warm(this.#isolate(plan), outward)
  }

  override warmTransform(plan: TransformPlan, log?: Log): Promise<TransformProcess> {
    return super.warmTransform(this.#isolate(plan), log)
  }

  override attachCommand(plan: CommandPlan, log: Log, attachment?: Attachment): Promise<AttachedCommand> {
    return super.attachCommand(this.#isolate(plan), log, attachment)
  }
}
