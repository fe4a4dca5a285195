export * from '../../node/libp2p.ts'
