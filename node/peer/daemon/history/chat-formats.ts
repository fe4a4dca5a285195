/**
 * The request bodies that chat services accept at their incoming webhooks (SPEC C81). Other peers choose parts of a message, such
 * as names and paths, so each format shows the message literally: nothing in it becomes a mention, a labelled link or markup.
 */
import type { NotifyFormat } from '../../config/notify-target.ts'

export type BodyFormat = Exclude<NotifyFormat, 'auto'>

/** The workflows of Teams share these domains with all other Logic Apps and Power Automate flows. */
const WORKFLOW_HOST = /\.(logic\.azure\.(com|us)|api\.powerplatform\.com)$/

export function recogniseFormat({ hostname, pathname }: URL): BodyFormat {
  // The triggers of Slack's workflows, under other paths, read variables from any JSON object.
  if (/^hooks\.slack(-gov)?\.com$/.test(hostname)) return pathname.startsWith('/services/') ? 'slack' : 'json'
  if (hostname === 'chat.googleapis.com') return 'google-chat'
  if (hostname.endsWith('.webhook.office.com') || WORKFLOW_HOST.test(hostname)) return 'teams'
  // Discord's paths have a numeric id and a token. Other programs also receive JSON below /api/webhooks/.
  if (/^\/api(\/v\d+)?\/webhooks\/\d+\/[^/]+(\/slack)?\/?$/.test(pathname)) return 'discord'
  // Mattermost runs under any host name, and its keys have 26 characters.
  return /\/hooks\/[a-z0-9]{26}\/?$/.test(pathname) ? 'mattermost' : 'json'
}

/** Discord has the lowest limit, of 2,000 characters. The rest is left for the fence of a code block. */
const MAX_LENGTH = 1990
const ZERO_WIDTH_SPACE = '\u200b'

/** Drops whole clauses from the end, because a command that has lost its last arguments may do something else. */
function shorten(text: string): string {
  if (text.length <= MAX_LENGTH) return text
  const kept = text.slice(0, MAX_LENGTH - 3)
  return `${kept.includes('; ') ? kept.slice(0, kept.lastIndexOf('; ')) : kept.toWellFormed()}; …`
}

/**
 * Shows a text as code, which keeps its commands fit for copying. Code has no escape for a backtick. A service may also replace
 * `<!channel>` or `<users/all>` before it looks for code, so those are broken up.
 */
const toCode = (text: string, open: string, close: string): string =>
  open +
  shorten(text.replaceAll('`', "'").replaceAll(/<|(?<![\w.-])@|@(?=everyone|here)/g, `$&${ZERO_WIDTH_SPACE}`)) +
  close

const toCodeBlock = (text: string): string => toCode(text, '```\n', '\n```')

const CHATS: Readonly<Record<Exclude<BodyFormat, 'json'>, (text: string, url: URL) => object>> = {
  slack: (text) => ({
    text: shorten(text).replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;'),
    mrkdwn: false,
    unfurl_links: false,
    unfurl_media: false
  }),
  // Inline code wraps at the edge of the window.
  mattermost: (text) => ({ text: toCode(text, '`', '`') }),
  // With the suffix /slack, Discord takes Slack's field, but still renders its own markup.
  discord: (text, { pathname }) =>
    /\/slack\/?$/.test(pathname)
      ? { text: toCodeBlock(text) }
      : { content: toCodeBlock(text), allowed_mentions: { parse: [] } },
  'google-chat': (text) => ({ text: toCodeBlock(text) }),
  // Unlike a TextBlock, a TextRun has no Markdown. A mention would need an entity in the card, and "{{" begins a date function.
  teams: (text) => {
    const inlines = [{ type: 'TextRun', text: shorten(text.replaceAll(/\{(?=\{)/g, `{${ZERO_WIDTH_SPACE}`)) }]
    const content = {
      $schema: 'http://adaptivecards.io/schemas/adaptive-card.json',
      type: 'AdaptiveCard',
      version: '1.2',
      body: [{ type: 'RichTextBlock', inlines }]
    }
    const contentType = 'application/vnd.microsoft.card.adaptive'
    return { type: 'message', attachments: [{ contentType, contentUrl: null, content }] }
  }
}

export function formatBody(format: BodyFormat, message: { text: string }, url: URL): string {
  if (format === 'json') return JSON.stringify(message)
  // These two ignore unknown fields, and a receiver that only looks like them keeps the fields that it has always got.
  const keepsFields = format === 'mattermost' || (format === 'teams' && WORKFLOW_HOST.test(url.hostname))
  return JSON.stringify({ ...(keepsFields && message), ...CHATS[format](message.text.replaceAll(/\s+/g, ' '), url) })
}
