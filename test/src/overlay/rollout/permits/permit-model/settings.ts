/** Groups to explore (SPEC P), with the number of states that a test visits; `main.ts` can visit more. */
import type { Setting } from './model.ts'

const THREE = [0, 1, 2]
const FIVE = [0, 1, 2, 3, 4]
const GROWING = [THREE, [0, 1, 2, 3], FIVE]
const all = (members: readonly number[], unavailable: number) =>
  Object.fromEntries(members.map((i) => [i, unavailable]))

export const SETTINGS: readonly (Setting & { states: number })[] = [
  { title: 'three, k 1, all ask at once', rosters: [THREE], asks: all(THREE, 1), attempts: 1, states: 10_000 },
  {
    title: 'three, k 1, all ask, a disputed roster',
    rosters: [THREE, [0, 1], THREE],
    rival: { roster: 2, members: [0, 2] },
    asks: all(THREE, 1),
    attempts: 1,
    states: 30_000
  },
  {
    title: 'three, k 1, two ask, two add another member under one number',
    rosters: [THREE, [0, 1, 2, 3], FIVE],
    rival: { roster: 2, members: [0, 1, 2, 4] },
    asks: all([0, 1], 1),
    attempts: 1,
    states: 30_000
  },
  { title: 'three, k 2, all ask at once', rosters: [THREE], asks: all(THREE, 2), attempts: 1, states: 30_000 },
  {
    title: 'three, k 1, all ask at once, earlier attempts, one gives back, one dies',
    rosters: [THREE],
    asks: all(THREE, 1),
    attempts: 2,
    changes: 1,
    deaths: 1,
    states: 30_000
  },
  { title: 'three, k 2, earlier attempts', rosters: [THREE], asks: all(THREE, 2), attempts: 2, states: 30_000 },
  {
    title: 'five, k 1, two ask, one gives back, one dies',
    rosters: [FIVE],
    asks: all([0, 1], 1),
    attempts: 1,
    changes: 1,
    deaths: 1,
    states: 30_000
  },
  {
    title: 'five, k 1, two ask, earlier attempts',
    rosters: [FIVE],
    asks: all([0, 1], 1),
    attempts: 2,
    states: 30_000
  },
  { title: 'five, k 2, three ask at once', rosters: [FIVE], asks: all(THREE, 2), attempts: 1, states: 30_000 },
  {
    title: 'five, two of k 2 and one of k 1 ask',
    rosters: [FIVE],
    asks: { 0: 2, 1: 2, 2: 1 },
    attempts: 1,
    states: 30_000
  },
  {
    title: 'three, k 1, two ask, one starts on any copy of its disk',
    rosters: [THREE],
    asks: all([0, 1], 1),
    attempts: 2,
    starts: 1,
    states: 20_000
  },
  {
    title: 'three, k 2, all ask, two start on any copies of their disks',
    rosters: [THREE],
    asks: all(THREE, 2),
    attempts: 2,
    starts: 2,
    states: 20_000
  },
  {
    title: 'three grow to four, two ask, one starts on any copy of its disk',
    rosters: GROWING.slice(0, 2),
    asks: all([0, 3], 1),
    attempts: 2,
    starts: 1,
    states: 20_000
  },
  {
    title: 'three grow to four, two ask',
    rosters: GROWING.slice(0, 2),
    asks: all([0, 1], 1),
    attempts: 1,
    states: 30_000
  },
  {
    title: 'three grow to five, two of the three ask',
    rosters: GROWING,
    asks: all([0, 1], 1),
    attempts: 1,
    states: 20_000
  },
  {
    title: 'three grow to five, an old and a new one ask',
    rosters: GROWING,
    asks: all([0, 4], 1),
    attempts: 1,
    states: 20_000
  },
  {
    title: 'three grow to five, k 2, three ask',
    rosters: GROWING,
    asks: all([0, 1, 4], 2),
    attempts: 1,
    states: 15_000
  },
  {
    title: 'three, two upgrade with k 2, one of them takes a turn',
    rosters: [THREE],
    asks: all([0, 1], 2),
    turns: [0],
    attempts: 2,
    states: 20_000
  },
  {
    title: 'three, two take turns, one starts on any copy of its disk',
    rosters: [THREE],
    asks: all([0, 1], 1),
    turns: [0, 1],
    attempts: 2,
    starts: 1,
    states: 20_000
  },
  {
    title: 'three, k 1, two ask, one has forgotten attempts (P15)',
    rosters: [THREE],
    asks: all([0, 1], 1),
    forgetful: 0,
    attempts: 3,
    starts: 1,
    states: 20_000
  }
]

/** Members restart, on their disks or on older copies of them. */
const STARTS = { attempts: 60, rounds: 3, changes: 3, starts: 6 }

/** Groups for long random histories, too large for an exploration. */
export const WALKS: readonly Setting[] = [
  { title: 'three, k 1, older copies', rosters: [THREE], asks: all(THREE, 1), ...STARTS },
  { title: 'five, k 2, older copies', rosters: [FIVE], asks: all(FIVE, 2), deaths: 1, ...STARTS },
  { title: 'five, k 1 and 2, older copies', rosters: [FIVE], asks: { 0: 1, 1: 2, 2: 1, 3: 2, 4: 2 }, ...STARTS },
  { title: 'three grow to five, older copies', rosters: GROWING, asks: all(FIVE, 1), deaths: 1, ...STARTS },
  {
    title: 'three are replaced in three changes, older copies',
    rosters: [THREE, [1, 2, 3], [2, 3, 4], [3, 4, 5]],
    asks: all([0, 1, 2, 3, 4, 5], 1),
    ...STARTS
  },
  { title: 'five, k 2 and turns, older copies', rosters: [FIVE], asks: all(FIVE, 2), turns: THREE, ...STARTS },
  { title: 'three grow to five, turns, older copies', rosters: GROWING, asks: all(FIVE, 1), turns: FIVE, ...STARTS },
  {
    title: 'three, turns, forgotten attempts (P15)',
    rosters: [THREE],
    asks: all(THREE, 1),
    turns: THREE,
    forgetful: 0,
    ...STARTS
  },
  { title: 'three, k 1', rosters: [THREE], asks: all(THREE, 1), attempts: 30, rounds: 3, changes: 3, deaths: 1 },
  { title: 'five, k 1', rosters: [FIVE], asks: all(FIVE, 1), attempts: 30, rounds: 2, changes: 3, deaths: 1 },
  { title: 'five, k 2', rosters: [FIVE], asks: all(FIVE, 2), attempts: 30, rounds: 2, changes: 3, deaths: 2 },
  { title: 'three grow to five', rosters: GROWING, asks: all(FIVE, 1), attempts: 30, rounds: 2, changes: 2, deaths: 1 },
  {
    title: 'three are replaced by three others in three changes',
    rosters: [THREE, [1, 2, 3], [2, 3, 4], [3, 4, 5]],
    asks: all([0, 1, 2, 3, 4, 5], 1),
    attempts: 30,
    rounds: 2
  },
  {
    title: 'three are replaced by two others and one, at once',
    rosters: [THREE, [2, 3, 4]],
    asks: all(FIVE, 1),
    attempts: 30,
    rounds: 2
  }
]
