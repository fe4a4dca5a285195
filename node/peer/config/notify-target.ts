/** Parses the value of `--notify`, which is a URL or the path of a file that contains the URL (SPEC C81). */
import { Refusal } from '../../../src/errors.ts'

export const MAX_URL_LENGTH = 2048

export const NOTIFY_FORMATS = ['auto', 'json', 'slack', 'mattermost', 'discord', 'google-chat', 'teams'] as const
export type NotifyFormat = (typeof NOTIFY_FORMATS)[number]

export const isNotifyUrl = (text: string): boolean =>
  text.length <= MAX_URL_LENGTH && /^https?:\/\/\S+$/i.test(text) && URL.canParse(text)

export const isNotifyTarget = (text: string): boolean => isNotifyUrl(text) || text.startsWith('/')

/** Returns the value for display. Whoever knows the URL of a webhook can post to it. */
export const hideUrl = (target: string | null): string | null =>
  target !== null && isNotifyUrl(target) ? '(secret URL)' : target

/** @throws Refusal `Usage` if the value is a URL, because every user of the host can read the files that `--write-config` creates */
export function refuseToWriteUrl(target: string | null): void {
  if (target === null || !isNotifyUrl(target)) return
  throw new Refusal(
    'Usage',
    'the URL for notifications is a secret, but every user of the host can read the configuration file',
    {
      fix: "put the URL into a file that only the peer's account can read, and set notify to the absolute path of that file"
    }
  )
}
