/** The label with which `where` selects a peer by its id. Every peer has it without a setting, but does not publish it. */
export const PEER_LABEL = 'upstart.peer'

type Labels = Readonly<Record<string, string>>

/** Returns all labels that `where` sees on a peer. */
export const withPeerLabel = ({ peer = '', labels }: { peer?: string; labels: Labels }): Labels => ({
  ...labels,
  [PEER_LABEL]: peer
})
