/** Derives the marker `requires`, which keeps a version from the peers that lack one of its features (SPEC S57). */
import type { Marker } from '../../schedule/markers.ts'
import type { Application } from './application.ts'
import { FEATURES, listFeatures } from './application-description.ts'

/** The oldest features get no marker, so that `deploy` can rebuild a lost bundle with the same manifest (B12). */
const LAST_WITHOUT_MARKER = '0.6.0'

export const listRequiredFeatures = (application: Application): string[] =>
  listFeatures(application).filter((feature) => FEATURES[feature].since !== LAST_WITHOUT_MARKER)

export const markFeatures = (features: readonly string[]): Marker[] =>
  features.length === 0 ? [] : [{ kind: 'requires', features: [...new Set(features)] }]
