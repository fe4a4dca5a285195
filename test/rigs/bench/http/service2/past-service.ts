import { HttpSimulation } from '../../../../../node/library/program/http.ts'

/** Clients of version 1 expect only the text of each note. */
export default class PastService extends HttpSimulation {
  async fetch(request: Request): Promise<Response> {
    const response = await this.next(request)
    if (!request.url.endsWith('/notes')) return response
    const notes = (await response.json()) as { text: string }[]
    return Response.json(notes.map(({ text }) => text))
  }
}
