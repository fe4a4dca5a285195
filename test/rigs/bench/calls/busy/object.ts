/** Uses a fixed amount of CPU time per call, so that it can handle only a few hundred calls per second. */
export default class Busy {
  static methods = { work: 'observer' } as const
  work(ms: number) {
    const end = performance.now() + ms
    while (performance.now() < end);
    return null
  }
}
