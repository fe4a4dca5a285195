/** Stops the objects of a peer that shuts down. An object outlives its local callers, whose running calls may need it (SPEC V19). */

/** The part of the time limit for which an object waits for its callers. The rest is for its own calls. */
const CALLERS_SHARE = 0.8

export interface ClosingObject {
  readonly name: string
  /** The names of the objects that it calls. */
  readonly callees: readonly string[]
  close(boundMs: number): Promise<void>
}

export async function closeCallersFirst(objects: readonly ClosingObject[], boundMs: number): Promise<void> {
  const deadline = performance.now() + boundMs
  const late = Promise.withResolvers<void>()
  const timer = setTimeout(late.resolve, CALLERS_SHARE * boundMs)
  const closing = new Map<ClosingObject, Promise<void>>()
  /** @param waiting the objects that wait for this one, and for which it must therefore not wait */
  const close = (object: ClosingObject, waiting: readonly ClosingObject[]): Promise<void> => {
    if (!closing.has(object)) closing.set(object, closeAfterCallers(object, [...waiting, object]))
    return closing.get(object)!
  }
  const closeAfterCallers = async (object: ClosingObject, waiting: readonly ClosingObject[]): Promise<void> => {
    const callers = objects.filter((one) => one.callees.includes(object.name) && !waiting.includes(one))
    if (callers.length === 0) return await object.close(boundMs)
    await Promise.race([late.promise, Promise.allSettled(callers.map((one) => close(one, waiting)))])
    await object.close(Math.max(0, deadline - performance.now()))
  }
  await Promise.all(objects.map((one) => close(one, []))).finally(() => clearTimeout(timer))
}
