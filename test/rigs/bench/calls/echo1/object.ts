/** Returns its argument, so that a call measures only the overhead. */
export default class Echo {
  static methods = { echo: 'observer' } as const
  echo(value: unknown) {
    return value
  }
}
