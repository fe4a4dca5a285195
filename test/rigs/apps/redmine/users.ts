/** The users of Redmine, who attach files through one host and download them through another. They never retry. */
import { randomBytes, randomInt } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { Http } from '../http.ts'
import { API_KEY, PROJECT } from './source.ts'

const PAUSE_MS = 3_000
const MAX_RANDOM_BYTES = 100_000
const FILES = `/projects/${PROJECT}/files.json?key=${API_KEY}`

export class Users {
  /** The contents of each acknowledged attachment, by its name. */
  readonly attachments = new Map<string, string>()
  #uploads = 0

  /** Uploads through each host at least once, and goes on until the work has ended. @returns why requests have failed */
  async uploadDuring(hosts: readonly Http[], work: () => Promise<unknown>): Promise<string[]> {
    const failures: string[] = []
    let isWorking = true
    const keepUploading = async (): Promise<void> => {
      for (let turn = 0; hosts.length > 0 && (isWorking || turn < hosts.length); turn++) {
        const [writer, reader] = [turn, turn + 1].map((at) => hosts[at % hosts.length]!)
        await this.#upload(writer!, reader!).catch((error) => failures.push(errorMessage(error)))
        await delay(PAUSE_MS)
      }
    }
    const uploading = keepUploading()
    try {
      await work()
    } finally {
      isWorking = false
      await uploading
    }
    return failures
  }

  /** Downloads every acknowledged attachment. @returns what is wrong with each one that is not readable */
  async listUnreadable(host: Http): Promise<string[]> {
    const { files } = JSON.parse(await host.get(FILES)) as { files: { id: number; filename: string }[] }
    const ids = new Map(files.map(({ id, filename }) => [filename, id]))
    const faults: string[] = []
    for (const name of this.attachments.keys())
      await this.#download(host, name, ids.get(name)).catch((error) => faults.push(errorMessage(error)))
    return faults
  }

  async #upload(writer: Http, reader: Http): Promise<void> {
    const name = `upload-${this.#uploads++}.txt`
    // Redmine stores equal attachments only once.
    const contents = name + randomBytes(randomInt(MAX_RANDOM_BYTES)).toString('hex')
    const path = `/uploads.json?key=${API_KEY}&filename=${name}`
    const { body } = await writer.send('POST', path, contents, { 'content-type': 'application/octet-stream' })
    const { id, token } = (JSON.parse(body) as { upload: { id: number; token: string } }).upload
    await writer.send('POST', FILES, JSON.stringify({ file: { token } }), { 'content-type': 'application/json' })
    this.attachments.set(name, contents)
    await this.#download(reader, name, id)
  }

  async #download(host: Http, name: string, id: number | undefined): Promise<void> {
    if (id === undefined) throw new Error(`Redmine does not list ${name}`)
    const contents = await host.get(`/attachments/download/${id}?key=${API_KEY}`)
    if (contents !== this.attachments.get(name)) throw new Error(`${name} has other contents than were uploaded`)
  }
}
