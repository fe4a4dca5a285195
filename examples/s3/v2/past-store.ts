/**
 * The past adapter, which serves clients of s3rver 2 on a peer that runs s3rver 3. It removes signatures, because s3rver 2
 * never checked access keys, while s3rver 3 accepts only its own key.
 */
import { HttpSimulation } from 'upstart-peer/http'

/** The query parameters of presigned URLs. */
const SIGNED = /^(x-amz-.*|awsaccesskeyid|signature|expires)$/i

export default class PastStore extends HttpSimulation {
  async fetch(request: Request): Promise<Response> {
    const url = new URL(request.url)
    for (const name of [...url.searchParams.keys()]) if (SIGNED.test(name)) url.searchParams.delete(name)
    // s3rver 2 does not support ListObjectsV2, and responds to it in the ListObjects format.
    for (const name of ['list-type', 'start-after']) url.searchParams.delete(name)
    const unsigned = new Request(url, request)
    unsigned.headers.delete('authorization')
    return await this.next(unsigned)
  }
}
