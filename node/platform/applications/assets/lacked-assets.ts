/** Recognizes the responses with which an application shows that it lacks an asset (SPEC Y42). */

/** The files that a page loads. An application may rightly turn any other file, such as a PHP script or Markdown, into a page. */
const LOADED_FILE =
  /\.([cm]?js|css|map|wasm|json|webmanifest|woff2?|[ot]tf|eot|png|jpe?g|gif|svg|webp|avif|ico|mp[34]|webm|ogg|wav)$/i
/** A redirect to any other place may lead to a login, or to the new address of the file. */
const INDEX_PAGE = /^(https?:\/\/[^/]+)?\/(index\.html)?$/
const REDIRECTS: readonly number[] = [301, 302, 303, 307, 308]

export interface AssetResponse {
  status: number
  type: string | undefined
  location: string | undefined
}

function leadsToPage({ status, type = '', location = '' }: AssetResponse): boolean {
  if (REDIRECTS.includes(status)) return INDEX_PAGE.test(location)
  return (status === 200 || status === 206) && /^text\/html\b/i.test(type)
}

/**
 * Many applications respond to every unknown path with their index page, or redirect to it.
 * @param isShipped whether the responding release has the file, in which case a page is deliberate
 */
export function showsLack(response: AssetResponse, path: string, isShipped: boolean): boolean {
  if (response.status === 404) return true
  return !isShipped && LOADED_FILE.test(path) && leadsToPage(response)
}
