/** Uploads a signed file that the user selects or drops on the dashboard. The peer verifies the signatures, so no login is needed. */
import { useEffect, useRef, useState } from 'preact/hooks'
import { sentence } from './parts.tsx'

type Upload = { name: string; share: number } | { name: string; accepted: string } | { name: string; refused: string }

export function Inject() {
  const [upload, setUpload] = useState<Upload | null>(null)
  const [isOver, setOver] = useState(false)
  const choice = useRef<HTMLInputElement>(null)
  const accept = (file: File | undefined) => {
    setOver(false)
    if (file !== undefined) send(file, setUpload)
  }
  useEffect(() => {
    const over = (event: DragEvent) => {
      event.preventDefault()
      setOver(event.type === 'dragover')
    }
    const drop = (event: DragEvent) => {
      event.preventDefault()
      accept(event.dataTransfer?.files[0])
    }
    const listening = new AbortController()
    const { signal } = listening
    addEventListener('dragover', over, { signal })
    addEventListener('dragleave', over, { signal })
    addEventListener('drop', drop, { signal })
    return () => listening.abort()
  }, [])
  return (
    <div class="inject">
      <button type="button" onClick={() => choice.current?.click()}>
        Inject a signed file…
      </button>
      <input
        ref={choice}
        type="file"
        hidden
        aria-label="Signed file to inject"
        onChange={(event) => {
          accept(event.currentTarget.files?.[0])
          event.currentTarget.value = ''
        }}
      />
      {isOver && <div class="over">Drop a signed upgrade file, statement or root</div>}
      <div role="status">{upload !== null && <Outcome upload={upload} close={() => setUpload(null)} />}</div>
    </div>
  )
}

function Outcome({ upload, close }: { upload: Upload; close(): void }) {
  return (
    <div class={`told${'refused' in upload ? ' wrong' : ''}`}>
      <b>{upload.name}</b> {'accepted' in upload && upload.accepted}
      {'refused' in upload && `was refused. ${upload.refused}`}
      {'share' in upload && <progress value={upload.share} aria-label="Sent" />}
      {!('share' in upload) && (
        <button type="button" class="plain" onClick={close}>
          Close
        </button>
      )}
    </div>
  )
}

/** Uses XMLHttpRequest, since `fetch` does not report the progress of an upload. */
function send(file: File, report: (upload: Upload) => void): void {
  const { name } = file
  const request = new XMLHttpRequest()
  request.upload.onprogress = ({ loaded, total }) => report({ name, share: loaded / total })
  request.onerror = () =>
    report({ name, refused: 'The peer did not respond. Check that it is running, and try again.' })
  request.onload = () => {
    // A proxy in front of the peer may respond with something other than JSON.
    const { accepted, detail = `the response has the status ${request.status}` } = request.response ?? {}
    report(accepted === undefined ? { name, refused: `${sentence(detail)}.` } : { name, accepted })
  }
  request.responseType = 'json'
  request.open('POST', '/api/inject')
  request.setRequestHeader('content-type', 'application/octet-stream')
  report({ name, share: 0 })
  request.send(file)
}
