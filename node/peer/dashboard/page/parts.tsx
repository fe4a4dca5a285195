/** Components that several views share. */

import type { ComponentChildren } from 'preact'
import { describeSteps, formatCommand, formatOption, type Remedy } from '../../../../src/remedy.ts'
import { formatElapsed } from '../../../../src/schedule/duration.ts'
import { colourOf } from './colours.ts'

/** Shows a relative time, with the absolute time as a tooltip. */
export function Ago({ at, now }: { at: number; now: number }) {
  const moment = new Date(at)
  const ms = Math.max(0, now - at)
  return (
    <time dateTime={moment.toISOString()} title={moment.toLocaleString()}>
      {ms < 5_000 ? 'just now' : `${formatElapsed(ms)} ago`}
    </time>
  )
}

/** Capitalizes a sentence, unless it starts with a peer name such as 'web-1 …rQQozyQt'. */
export const sentence = (text: string): string =>
  /^\S+ …/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1)

/** Shows a remedy with one line for each step, and formats its commands as code. */
export function Fix({ remedy = [] }: { remedy: Remedy | undefined }) {
  return (
    <ul class="fix">
      {remedy.map((one) => (
        <li key={formatOption(one)}>
          {describeSteps(one).map(({ words, command }) => (
            <p key={words}>
              {words}
              {command !== null && <code>{formatCommand(command)}</code>}
            </p>
          ))}
        </li>
      ))}
    </ul>
  )
}

export function Version({ version, target = 0 }: { version: number; target?: number }) {
  return (
    <span class="version">
      <i style={{ background: colourOf(version) }} />
      {version === 0 ? 'none' : version}
      {target > 0 && (
        <>
          <span class="way" role="img" aria-label="upgrading to">
            →
          </span>
          <i style={{ background: colourOf(target) }} />
          {target}
        </>
      )}
    </span>
  )
}

export function Card({
  id,
  title,
  note,
  children
}: {
  id: string
  title: string
  note?: ComponentChildren
  children: ComponentChildren
}) {
  return (
    <section class="card" aria-labelledby={id}>
      <header>
        <h2 id={id}>{title}</h2>
        {note !== undefined && <p class="quiet">{note}</p>}
      </header>
      {children}
    </section>
  )
}

/** A card that shows only its title until it is opened, for details that an operator rarely needs. */
export function FoldedCard({ title, note, children }: { title: string; note: string; children: ComponentChildren }) {
  return (
    <details class="card">
      <summary>
        <span class="title">{title}</span> <span class="quiet">{note}</span>
      </summary>
      {children}
    </details>
  )
}
