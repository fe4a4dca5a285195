/** Shows the hall in a browser. Clicking a free seat books it, and clicking one of your own seats refunds it. */
import { render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { CallError, connectBoxOffice } from './box-office.ts'

const office = connectBoxOffice('')

const ROWS = [
  { name: 'A', zone: 'box', price: 4500 },
  { name: 'B', zone: 'stalls', price: 2900 },
  { name: 'C', zone: 'stalls', price: 2900 },
  { name: 'D', zone: 'gallery', price: 1200 }
]
const NUMBERS = [1, 2, 3, 4, 5, 6, 7, 8]
const REFRESH_MS = 5_000

type Row = (typeof ROWS)[number]
/** Maps each seat to its guest, or to null if the seat is free. */
type Guests = ReadonlyMap<string, string | null>

const euros = (cents: number): string => `${(cents / 100).toFixed(2)} €`

async function readGuests(): Promise<Guests> {
  const seats = ROWS.flatMap(({ name }) => NUMBERS.map((number) => name + number))
  return new Map(await Promise.all(seats.map(async (seat) => [seat, await office.guestIn(seat)] as const)))
}

function Seat({ row, number, guest, mine, onClick }: SeatProps) {
  const state = guest === null ? 'free' : mine ? 'mine' : 'sold'
  return (
    <button
      type="button"
      class={state}
      disabled={state === 'sold'}
      aria-label={`${row.name}${number}, ${state}`}
      onClick={onClick}
    >
      {number}
    </button>
  )
}
interface SeatProps {
  row: Row
  number: number
  guest: string | null
  mine: boolean
  onClick(): void
}

function Hall() {
  const [me, setMe] = useState('')
  const [guests, setGuests] = useState<Guests>(new Map())
  const [total, setTotal] = useState(0)
  const [message, setMessage] = useState('')

  async function refresh(): Promise<void> {
    setGuests(await readGuests())
    setTotal(await office.total())
  }
  async function attempt(change: () => Promise<void>): Promise<void> {
    try {
      await change()
      setMessage('')
      await refresh()
    } catch (error) {
      setMessage(error instanceof CallError ? error.message : String(error))
    }
  }
  async function click(row: Row, seat: string): Promise<void> {
    if (me === '') return setMessage('Write your name first.')
    await attempt(() => (guests.get(seat) === me ? office.refund(seat) : office.sell(seat, row.price, row.zone, me)))
  }
  useEffect(() => {
    void attempt(async () => undefined)
    const timer = setInterval(() => void attempt(async () => undefined), REFRESH_MS)
    return () => clearInterval(timer)
  }, [])

  return (
    <main>
      <h1>Box office</h1>
      <label>
        Your name <input value={me} onInput={({ currentTarget }) => setMe(currentTarget.value.trim())} />
      </label>
      <p class="stage">Stage</p>
      {ROWS.map((row) => (
        <section key={row.name} aria-label={`Row ${row.name}`}>
          <h2>{row.name}</h2>
          {NUMBERS.map((number) => {
            const seat = row.name + number
            const guest = guests.get(seat) ?? null
            return (
              <Seat
                key={seat}
                row={row}
                number={number}
                guest={guest}
                mine={guest === me}
                onClick={() => void click(row, seat)}
              />
            )
          })}
          <span>
            {row.zone}, {euros(row.price)}
          </span>
        </section>
      ))}
      <p>Sold for {euros(total)}</p>
      <p role="alert">{message}</p>
    </main>
  )
}

render(<Hall />, document.body)
