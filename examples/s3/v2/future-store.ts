/** The future adapter, which serves clients of s3rver 3 on a peer that runs s3rver 2. */
import { HttpSimulation } from 'upstart-peer/http'

const KEY = 'S3RVER'
const MAX_KEYS = 1000
/** The query parameters for multipart uploads and bucket settings, which s3rver 2 does not support. */
const NEW = ['uploads', 'uploadId', 'cors', 'website', 'tagging']

const XML = '<?xml version="1.0" encoding="UTF-8"?>\n'

const refusal = (status: number, code: string, message: string): Response =>
  new Response(`${XML}<Error><Code>${code}</Code><Message>${message}</Message></Error>`, {
    status,
    headers: { 'content-type': 'application/xml' }
  })

/** Returns the id of the access key that signed a request, in either signature format, or null if it is unsigned. */
function keyOf(request: Request, { searchParams }: URL): string | null {
  const header = /(?:^AWS |Credential=)([^:/]*)/.exec(request.headers.get('authorization') ?? '')?.[1]
  return header ?? searchParams.get('AWSAccessKeyId') ?? searchParams.get('X-Amz-Credential')?.split('/')[0] ?? null
}

export default class FutureStore extends HttpSimulation {
  async fetch(request: Request): Promise<Response> {
    const url = new URL(request.url)
    const key = keyOf(request, url)
    if (key !== null && key !== KEY) return refusal(403, 'InvalidAccessKeyId', 'The key is not known.')
    if (NEW.some((name) => url.searchParams.has(name)))
      return refusal(503, 'ServiceUnavailable', 'This node serves it after its upgrade.')
    return url.searchParams.get('list-type') === '2' ? await this.#list(url, request) : await this.next(request)
  }

  /** Builds a ListObjectsV2 response from ListObjects responses, which have up to 1,000 entries each. */
  async #list(url: URL, request: Request): Promise<Response> {
    const after = url.searchParams.get('start-after') ?? ''
    const most = Number(url.searchParams.get('max-keys') ?? MAX_KEYS)
    for (const name of ['list-type', 'start-after', 'max-keys']) url.searchParams.delete(name)
    const entries: string[] = []
    const prefixes = new Set<string>()
    for (;;) {
      const answer = await this.next(new Request(url, request))
      if (!answer.ok) return answer
      const text = await answer.text()
      const found = text.match(/<Contents>[\s\S]*?<\/Contents>/g) ?? []
      entries.push(...found.filter((entry) => keyIn(entry) > after))
      for (const prefix of text.match(/<CommonPrefixes>[\s\S]*?<\/CommonPrefixes>/g) ?? []) prefixes.add(prefix)
      if (entries.length > most || !text.includes('<IsTruncated>true')) break
      url.searchParams.set('marker', keyIn(found.at(-1)!))
    }
    const listed = entries.slice(0, most).map((entry) => entry.replace(/<Owner>[\s\S]*<\/Owner>/, ''))
    const fields = [
      `<Name>${url.pathname.slice(1)}</Name><Prefix>${escaped(url.searchParams.get('prefix') ?? '')}</Prefix>`,
      `<StartAfter>${escaped(after)}</StartAfter><KeyCount>${listed.length}</KeyCount><MaxKeys>${most}</MaxKeys>`,
      `<IsTruncated>${entries.length > most}</IsTruncated>`
    ]
    const body = `${XML}<ListBucketResult>${[...fields, ...listed, ...prefixes].join('')}</ListBucketResult>`
    return new Response(body, { headers: { 'content-type': 'application/xml' } })
  }
}

const ENTITIES: Record<string, string> = { '&amp;': '&', '&lt;': '<', '&gt;': '>', '&quot;': '"', '&apos;': "'" }
const keyIn = (entry: string): string =>
  /<Key>([\s\S]*?)<\/Key>/.exec(entry)![1]!.replace(/&\w+;/g, (entity) => ENTITIES[entity] ?? entity)
const escaped = (text: string): string => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;')
