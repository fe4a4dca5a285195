/** The objects whose state lacks files that were deleted. No planned stop begins for them, except for their rescue (D44). */
import { formatCommand, upstart } from '../../../remedy.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { RescueWish } from '../../protocol/turn.ts'

/** Nothing here is stored, because the driver reports it again after each start. */
export class DeletedFiles {
  readonly #reports = new Map<string, EventOf<'deleted-files'>>()
  /** For each object, the last rescue that has started or was refused. */
  readonly #ended = new Map<string, { id: string; refusal: string | undefined }>()

  onReport(report: EventOf<'deleted-files'>): void {
    if (report.files === 'intact') this.#reports.delete(report.object)
    else this.#reports.set(report.object, report)
  }

  /** Returns why an object must not upgrade, or undefined if it may. */
  findObstacle(object: string): string | undefined {
    if (!this.#reports.has(object)) return undefined
    return `files of ${object} were deleted or moved; on its host, run "${formatCommand(upstart`rescue ${object}`)}"`
  }

  /** Returns why an object must not stop, or undefined if it may. @param object undefined for all objects */
  findObstacleToStop(object: string | undefined): string | undefined {
    const open = [...this.#reports.values()].find(
      (one) => one.files === 'open' && one.object === (object ?? one.object)
    )
    return open && this.findObstacle(open.object)
  }

  /** The rescues that are waiting for their restart. */
  get rescues(): (RescueWish & { object: string })[] {
    return [...this.#reports.values()].flatMap(({ object, rescue }) =>
      rescue === undefined || rescue.id === this.#ended.get(object)?.id ? [] : [{ ...rescue, object }]
    )
  }

  endRescue(object: string, id: string, refusal?: string): void {
    this.#ended.set(object, { id, refusal })
  }

  refusalOf(object: string, id: string): string | undefined {
    const ended = this.#ended.get(object)
    return ended?.id === id ? ended.refusal : undefined
  }
}
