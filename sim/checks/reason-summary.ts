/**
 * Shortens the reasons that peers give for waiting, so that reports can count similar reasons together. Summaries
 * are for display only. They affect neither the checkers nor the decision to end a run.
 */

const ALTERNATIVES = 'any of these: '
const CUSTOM = /^\S+ (?:says|failed): [^;]{1,80}/

/** Reduces a waiting reason to its first clause, and replaces peer names and numbers with an ellipsis. */
export function summarizeReason(sentence: string): string {
  let text = sentence.replace(/^(step \d+ of \d+: )+/, '').replace(/\d{4}-\d\d-\d\dT[\d:]+Z/g, '…')
  if (text.startsWith(ALTERNATIVES)) {
    text = text.slice(ALTERNATIVES.length)
    // Skip the alternatives for other labels, which can never apply to this peer.
    const own = text.replace(/^(is for peers with [^;]*; this peer has [^;]*; )+/, '')
    if (!/^(this node never|waits until this condition)/.test(own)) text = own
  }
  // The first clause of a custom schedule only names its module, so the second clause is kept too.
  const [first = ''] = CUSTOM.exec(text) ?? text.split(/[:;(]/, 1)
  if (text.includes('; soaks until ') && !first.startsWith('waits')) return `soak of ${first}`
  return first.trim().replace(/…?\b[PG]?\d[\w.]*/g, '…')
}
