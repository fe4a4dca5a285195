import Former from '../v1/tracker.ts'

export default class Tracker extends Former {
  protected override keyOf(id: string): `issue/${string}` {
    return `issue/${id.toLowerCase()}`
  }
}
