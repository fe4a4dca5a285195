/** Decides whether an asset replaces the response of an application, and sends it (SPEC Y42). */

import type { Replace } from '../../../../peer/daemon/platform-requests.ts'
import { readRequestedPath } from '../../assets/asset-paths.ts'
import { showsLack } from '../../assets/lacked-assets.ts'
import type { AssetStore } from './asset-store.ts'
import { type CrossOriginHeaders, readHeader } from './cross-origin-headers.ts'

export interface AssetSearch {
  store: AssetStore
  /** The releases in the order in which they are searched. */
  entries: readonly string[]
  running: string | undefined
  /** The prefixes that are in force. A previous release may have had others. */
  prefixes: readonly string[]
  crossOrigin: CrossOriginHeaders
  onFailed(path: string, error: unknown): void
}

export function searchAsset(search: AssetSearch, method: unknown, target: string): Replace | undefined {
  const { store, entries, running = '', prefixes, crossOrigin } = search
  const path = readRequestedPath(method, target)
  if (path === undefined || !prefixes.some((prefix) => path.startsWith(prefix))) return undefined
  const file = store.find(entries, path)
  if (file === undefined) return undefined
  return (status, headers) => {
    const response = { status, type: readHeader(headers, 'content-type'), location: readHeader(headers, 'location') }
    if (!showsLack(response, path, store.find([running], path) !== undefined)) {
      if (status === 200) crossOrigin.noteSent(path, headers)
      return undefined
    }
    return async (request) => {
      try {
        const { sendAsset } = await import('./asset-response.ts')
        const sent = await sendAsset(file, request)
        return { ...sent, headers: [...sent.headers, ...crossOrigin.choose(path, request.headers, headers)] }
      } catch (error) {
        search.onFailed(path, error)
        throw error
      }
    }
  }
}
