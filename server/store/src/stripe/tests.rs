//! The bookkeeping of a stripe for the records that create a key.

use super::Stripe;
use crate::hash::{SliceId, hash_key};
use crate::record_info::RecordInfo;
use crate::tree::ReadScope;
use std::collections::BTreeMap;
use std::sync::Arc;
use tandem_merge::stamp::{deadline_of_ms, stamp_of_ms};
use tandem_merge::{
    Context, Dot, Draft, EffectReader, EffectWriter, Kind, Number, Object, Origin, Origins,
};
use tandem_proto::{Epoch, ServerId};

const KEY: &[u8] = b"key";
const NOW_MS: u64 = 1_700_000_000_000;

/// Returns a stripe after a record that writes a new key, which expires in a minute.
fn stripe_after(write: fn(&mut Draft<'_>)) -> Stripe {
    let objects = BTreeMap::<Vec<u8>, Object>::new();
    let mut origins = Origins::default();
    let origin = origins.intern(Origin {
        server_id: ServerId(1),
        epoch: Epoch(1),
        incarnation: 1,
    });
    let stamp = stamp_of_ms(NOW_MS);
    let mut draft = Draft::new(&objects, &origins, Some(origin), stamp);
    write(&mut draft);
    draft.expire(KEY, deadline_of_ms(NOW_MS + 60_000));
    let mut effects = EffectWriter::default();
    draft.finish(&mut effects);
    let record = RecordInfo {
        dot: Dot {
            origin,
            sequence: 1,
        },
        stamp,
        context: Context::Everything,
    };
    let mut stripe = Stripe::new(Arc::new(origins), true);
    let mut reader = EffectReader::new(effects.bytes());
    let hash = hash_key(KEY);
    while let Some(effect) = reader.next_effect().unwrap() {
        let bucket = stripe.bucket(hash, KEY);
        ReadScope::try_run(|scope| {
            let applied = stripe.apply(scope, hash, KEY, bucket, &effect, &mut reader, record);
            applied.map_err(crate::StoreError::from)
        })
        .unwrap();
    }
    stripe
}

#[test]
fn a_new_key_is_first_due_at_its_deadline() {
    let writes: [fn(&mut Draft<'_>); 3] = [
        |draft| assert!(draft.put(KEY, Kind::Hash, b"field", b"value")),
        |draft| assert!(draft.put(KEY, Kind::Stream, b"entry", b"value")),
        |draft| assert!(draft.add(KEY, Kind::String, &[], Number::Int(1)).is_ok()),
    ];
    let slice = SliceId::of(hash_key(KEY));
    for write in writes {
        let mut stripe = stripe_after(write);
        assert_eq!((stripe.counts.keys, stripe.counts.expires), (1, 1));
        let is_due = [1_000, 61_000, 61_000].map(|later_ms| {
            stripe
                .pop_due(slice, stamp_of_ms(NOW_MS + later_ms))
                .is_some()
        });
        assert_eq!(is_due, [false, true, false]);
    }
}
