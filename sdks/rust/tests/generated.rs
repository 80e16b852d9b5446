//! Compares the codec with `serde_json` on generated values. Set `SEEDS` to generate more of them.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::time::Duration;

use airflow_handoff_sdk::Value;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

/// A SplitMix64 generator, and the nesting depth of the value that it is generating.
struct Random(u64, u32);

impl Random {
    fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, limit: usize) -> usize {
        self.bits() as usize % limit
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    fn integer(&mut self) -> u64 {
        let any = self.bits() >> self.below(64);
        self.pick(&[0, 1, u64::MAX, 1 << 63, (1 << 63) - 1, any, any, any.wrapping_neg()])
    }

    fn float(&mut self) -> f64 {
        let any = self.bits() as i32 as f64 * 10f64.powi(self.below(50) as i32 - 30);
        self.pick(&[0.0, 2.0, 0.1, -19.99, 1e21, 1e-7, 1993204.25, any, any])
    }

    fn any<T: Generate>(&mut self) -> T {
        T::generate(self)
    }
}

trait Generate {
    fn generate(random: &mut Random) -> Self;
}

macro_rules! generate {
    ($($({$($generic:tt)*})? $kind:ty = |$random:ident| $value:expr;)*) => {$(
        impl$(<$($generic)*>)? Generate for $kind {
            fn generate($random: &mut Random) -> Self {
                $value
            }
        }
    )*};
}

generate! {
    () = |_random| ();
    bool = |r| r.below(2) == 0;
    i8 = |r| r.integer() as i8;
    u16 = |r| r.integer() as u16;
    i32 = |r| r.integer() as i32;
    i64 = |r| r.integer() as i64;
    u64 = |r| r.integer();
    i128 = |r| r.any::<i64>().into();
    u128 = |r| r.integer().into();
    f32 = |r| r.float() as f32;
    f64 = |r| r.float();
    char = |r| r.pick(&['a', '7', 'ö', '\0', '😀']);
    String = |r| r.pick(&["", "a", "7", "true", "<\"ü\">\n"]).repeat(r.pick(&[1, 1, 40]));
    CString = |r| r.pick(&[c"", c"ab"]).into();
    Duration = |r| Duration::from_nanos(r.integer());
    Color = |r| r.pick(&[Color::Red, Color::DarkBlue]);
    Id = |r| Id(r.any());
    Marker = |_random| Marker;
    Pair = |r| Pair(r.any(), r.any());
    Record = |r| Record { unit_price: r.any(), note: r.any(), tags: r.any(), child: r.any() };
    Flattened = |r| Flattened { record: r.any(), other: r.any() };
    Internal = |r| if r.any() { Internal::Empty } else { Internal::Record(r.any()) };
    Adjacent = |r| if r.any() { Adjacent::Empty } else { Adjacent::Full(r.any()) };
    Untagged = |r| if r.any() { Untagged::Number(r.any()) } else { Untagged::Nodes(r.any()) };
    External = |r| if r.any() { External::Tuple(r.any(), r.any()) } else { External::Struct { node: r.any() } };
    {T: Generate} Box<T> = |r| Box::new(r.any());
    {T: Generate} Option<T> = |r| r.any::<bool>().then(|| r.any());
    {T: Generate} [T; 2] = |r| [r.any(), r.any()];
    {T: Generate} Vec<T> = |r| (0..r.pick(&[0, 1, 2, 17])).map(|_| r.any()).collect();
    {A: Generate, B: Generate} (A, B) = |r| (r.any(), r.any());
    {K: Generate + Ord, V: Generate} BTreeMap<K, V> = |r| r.any::<Vec<(K, V)>>().into_iter().collect();
}

macro_rules! serde_types {
    ($($item:item)*) => {$(#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)] $item)*};
}

serde_types! {
    #[derive(Eq, PartialOrd, Ord)]
    #[serde(rename_all = "snake_case")]
    enum Color { Red, DarkBlue }
    #[derive(Eq, PartialOrd, Ord)]
    struct Id(u64);
    struct Marker;
    struct Pair(i8, Box<Node>);
    #[serde(rename_all = "camelCase")]
    struct Record {
        unit_price: f64,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
        #[serde(default)]
        tags: Vec<Color>,
        child: Box<Node>,
    }
    struct Flattened {
        #[serde(flatten)]
        record: Record,
        #[serde(flatten)]
        other: BTreeMap<String, i32>,
    }
    enum External { Tuple(bool, Box<Node>), Struct { node: Box<Node> } }
    #[serde(tag = "kind")]
    enum Internal { Empty, Record(Record) }
    #[serde(tag = "kind", content = "content")]
    enum Adjacent { Empty, Full(Box<Node>) }
    #[serde(untagged)]
    enum Untagged { Number(i64), Nodes(Vec<Node>) }
}

/// Defines `Node`, which nests the types in random combinations.
macro_rules! node {
    ($($leaf:ident($scalar:ty))* ; $($branch:ident($compound:ty))*) => {
        serde_types! { enum Node { $($leaf($scalar),)* $($branch($compound),)* } }

        impl Generate for Node {
            fn generate(random: &mut Random) -> Node {
                let leaves: &[fn(&mut Random) -> Node] = &[$(|r| Node::$leaf(r.any())),*];
                let branches: &[fn(&mut Random) -> Node] = &[$(|r| Node::$branch(r.any())),*];
                let choices = if random.below(4) as u32 > random.1 { branches } else { leaves };
                random.1 += 1;
                let node = random.pick(choices)(random);
                random.1 -= 1;
                node
            }
        }
    };
}

node! {
    Unit(()) Bool(bool) I8(i8) U16(u16) I32(i32) I64(i64) U64(u64) I128(i128) U128(u128) F32(f32) F64(f64)
    Char(char) Text(String) Bytes(CString) Wait(Duration) Color(Color) Id(Id) Marker(Marker)
    Nested(Option<Option<i8>>);
    Optional(Option<Box<Node>>) List(Vec<Node>) Array([Box<Node>; 2]) Tuple((u16, Box<Node>)) Pair(Pair)
    ByText(BTreeMap<String, Node>) ByNumber(BTreeMap<i64, Node>) ByFlag(BTreeMap<bool, Node>)
    ByChar(BTreeMap<char, Node>) ByColor(BTreeMap<Color, Node>) ById(BTreeMap<Id, Node>)
    Record(Record) Flattened(Flattened) External(External) Internal(Internal) Adjacent(Adjacent)
    Untagged(Untagged)
}

fn generated() -> impl Iterator<Item = (u64, Random, Node)> {
    (0..std::env::var("SEEDS").map_or(3000, |count| count.parse().unwrap())).map(|seed| {
        let mut random = Random(seed, 0);
        let node = random.any();
        (seed, random, node)
    })
}

/// Converts a value through its JSON text, as `serde_json` does for a program that prints it.
fn through_json<T: DeserializeOwned>(value: &impl Serialize) -> Result<T, String> {
    let text = serde_json::to_string(value).map_err(|error| error.to_string())?;
    serde_json::from_str(&text).map_err(|error| error.to_string())
}

fn through_codec<T: DeserializeOwned>(value: &impl Serialize) -> Result<T, String> {
    Value::from_json(value).and_then(Value::into_type).map_err(|error| error.to_string())
}

/// Replaces, removes or adds one part of a document.
fn damage(node: &mut Json, random: &mut Random) {
    let size = node.as_array().map(Vec::len).or(node.as_object().map(|map| map.len())).unwrap_or(0);
    match (node, random.below(12)) {
        (Json::Array(items), 0) => items.push(json!(1)),
        (Json::Object(entries), 0) => _ = entries.insert("unknown".into(), json!([1])),
        (Json::Array(items), 1) if size > 0 => _ = items.pop(),
        (Json::Object(entries), 1) if size > 0 => _ = entries.remove(&entries.keys().next().unwrap().clone()),
        (Json::Array(items), 3..) if size > 0 => damage(&mut items[random.below(size)], random),
        (Json::Object(entries), 3..) if size > 0 => {
            damage(entries.values_mut().nth(random.below(size)).unwrap(), random)
        }
        (node, _) => {
            let others =
                json!([null, true, 0, -1, 70000, 1.5, 1e300, "", "7", "red", [], [1], {}, {"red": null}]);
            *node = random.pick(others.as_array().unwrap());
        }
    }
}

#[test]
fn values_are_written_like_serde_json() {
    for (seed, _, node) in generated() {
        assert_eq!(through_codec::<Json>(&node), through_json(&node), "seed {seed}");
    }
}

#[test]
fn values_are_read_like_serde_json() {
    for (seed, _, node) in generated() {
        assert_eq!(through_codec::<Node>(&node).ok(), through_json(&node).ok(), "seed {seed}: {node:?}");
    }
}

#[test]
fn damaged_documents_are_read_like_serde_json() {
    for (seed, mut random, node) in generated() {
        let mut document: Json = through_json(&node).unwrap();
        damage(&mut document, &mut random);
        let (got, want) = (through_codec::<Node>(&document), through_json::<Node>(&document));
        // Inside a buffered type, serde accepts the number of a variant as its tag, but only from JSON.
        let intended = document.to_string().contains(r#""kind":0"#)
            || want.as_ref().is_err_and(|error| error.contains("map, expected unit at"));
        if !intended {
            assert_eq!(got.as_ref().ok(), want.as_ref().ok(), "seed {seed}: {document}: {got:?}, {want:?}");
        }
    }
}

/// Returns whether the codec and `serde_json` can convert a value.
fn accepted<T: DeserializeOwned>(value: impl Serialize) -> (bool, bool) {
    (through_codec::<T>(&value).is_ok(), through_json::<T>(&value).is_ok())
}

#[test]
fn intended_differences() {
    assert_eq!(accepted::<Json>(f64::NAN), (false, true));
    assert_eq!(accepted::<Json>(u128::MAX), (false, true));
    assert_eq!(accepted::<f64>((1u64 << 53) + 1), (false, true));
    assert_eq!(accepted::<i64>(2.0), (true, false));
    assert_eq!(accepted::<()>(json!({})), (true, false));
}
