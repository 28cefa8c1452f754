// Original file: broker/proto/lastmile/v1/admin.proto

import type { PublishedKeySet as _lastmile_v1_PublishedKeySet, PublishedKeySet__Output as _lastmile_v1_PublishedKeySet__Output } from '../../lastmile/v1/PublishedKeySet.ts';
import type { PublishedCrl as _lastmile_v1_PublishedCrl, PublishedCrl__Output as _lastmile_v1_PublishedCrl__Output } from '../../lastmile/v1/PublishedCrl.ts';
import type { Long } from '@grpc/proto-loader';

export interface PublicationStatus {
  'keySets'?: (_lastmile_v1_PublishedKeySet)[];
  'answers'?: ({[key: string]: number | string | Long});
  'leftOut'?: (string)[];
  'crls'?: (_lastmile_v1_PublishedCrl)[];
}

export interface PublicationStatus__Output {
  'keySets': (_lastmile_v1_PublishedKeySet__Output)[];
  'answers': ({[key: string]: number});
  'leftOut': (string)[];
  'crls': (_lastmile_v1_PublishedCrl__Output)[];
}
