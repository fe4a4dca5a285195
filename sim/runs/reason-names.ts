/**
 * Puts the summaries of waiting reasons into words. A summary has an ellipsis wherever peers may differ. It keeps that form in
 * the JSON and in `series.csv`, where programs use it as a key.
 */

/** The replacements apply in this order. The text of a scheduling function gets only the placeholder. */
const WORDINGS: readonly (readonly [RegExp, string])[] = [
  [/until …, the time assigned to this peer.*/, 'for its turn in a gradual roll-out'],
  [/until …, a time chosen at random.*/, 'for a time chosen at random'],
  [/until .*fewer than … calls per second.*/, 'for a quiet period'],
  [/until …, [… ]+ in all$/, 'for a delay to pass'],
  [/until …$/, 'for a fixed time'],
  [/for wave … of …/, 'for an earlier wave'],
  [/wave … of …/, 'a wave'],
  [/until … (?:of … )?(?=peers|other members)/, 'until enough '],
  [/reach … other hosts?/, 'reach other hosts'],
  [/for …, the next/, 'for the next'],
  [/has … of the … grants.*/, 'collects the grants for a permit'],
  [/because ….*/, 'because of other members of its group'],
  [/group …/g, 'its group'],
  [/(version|roster) …/g, 'the $1'],
  [/…(?:, …)+/g, 'other peers'],
  [/\b(for|from|on|that|reached) …(?=$| to | has| and )/g, '$1 another peer'],
  [/…(?= (?:is|has|holds|may) )/g, 'another peer']
]
const CUSTOM = /^\S+ (?:says|failed): /
const PLACEHOLDER = 'N'

export function nameReason(summary: string): string {
  const wordings = CUSTOM.test(summary) ? [] : WORDINGS
  const worded = wordings.reduce((text, [pattern, words]) => text.replace(pattern, words), summary)
  return worded.replaceAll('…', PLACEHOLDER)
}

/** Counts peers by the name of their reason. Several summaries can have the same name. */
export function countByName(reasons: Readonly<Record<string, number>>): Record<string, number> {
  const counts = new Map<string, number>()
  for (const [summary, peers] of Object.entries(reasons)) {
    const name = nameReason(summary)
    counts.set(name, (counts.get(name) ?? 0) + peers)
  }
  return Object.fromEntries(counts)
}
