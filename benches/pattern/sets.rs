//! Our own small rule sets for parcel events: five rules per operator, and mixed sets.

use crate::parcels::Parcel;

/// Five rules that differ in one value.
fn five(of: impl Fn(&Parcel) -> String, parcels: &[Parcel]) -> Vec<String> {
    parcels.iter().step_by(parcels.len() / 5).take(5).map(of).collect()
}

/// Returns the rule sets that use a single operator, with their names.
pub fn of_one_operator(parcels: &[Parcel]) -> Vec<(&'static str, Vec<String>)> {
    let lot = |matcher: &dyn Fn(&str) -> String| {
        five(|parcel| format!("{{\"properties\":{{\"MAPBLKLOT\":[{}]}}}}", matcher(&parcel.map_lot)), parcels)
    };
    let streets = ["FULTON", "MASON", "HYDE", "LAKE", "PINE"];
    let street = |matcher: &dyn Fn(&str) -> String| -> Vec<String> {
        streets.iter().map(|street| format!("{{\"properties\":{{\"STREET\":[{}]}}}}", matcher(street))).collect()
    };
    vec![
        ("exact", lot(&|lot| format!("\"{lot}\""))),
        ("prefix", lot(&|lot| format!("{{\"prefix\":\"{}\"}}", &lot[..5]))),
        ("suffix", lot(&|lot| format!("{{\"suffix\":\"{}\"}}", &lot[2..]))),
        ("wildcard", lot(&|lot| format!("{{\"wildcard\":\"{}*{}\"}}", &lot[..3], &lot[5..]))),
        ("ignore-case", street(&|street| format!("{{\"equals-ignore-case\":\"{}\"}}", street.to_lowercase()))),
        (
            "numeric",
            five(
                |parcel| {
                    let (low, high) = (parcel.x - 1e-4, parcel.x + 1e-4);
                    format!(
                        "{{\"geometry\":{{\"firstCoordinates\":{{\"x\":[{{\"numeric\":[\">=\",{low:.9},\"<\",{high:.9}]}}]}}}}}}"
                    )
                },
                parcels,
            ),
        ),
        ("anything-but", street(&|street| format!("{{\"anything-but\":[\"{street}\",\"CLAY\"]}}"))),
        (
            "arrays",
            five(
                |parcel| {
                    let (low, high) = (parcel.x - 1e-4, parcel.x + 1e-4);
                    format!(
                        "{{\"geometry\":{{\"type\":[\"Polygon\"],\"coordinates\":{{\"x\":[{{\"numeric\":[\">=\",{low:.9},\"<\",{high:.9}]}}],\
                         \"z\":[0]}}}}}}"
                    )
                },
                parcels,
            ),
        ),
    ]
}

/// Returns forty rules, of which an event matches about twenty, and five more on arrays. Among the other matchers, only
/// event-ruler supports all their operators.
pub fn of_all_operators(parcels: &[Parcel]) -> [Vec<String>; 2] {
    let mut partial: Vec<String> = of_one_operator(parcels).into_iter().take(7).flat_map(|(_, rules)| rules).collect();
    partial.truncate(20);
    let streets = ["FULTON", "MASON", "HYDE", "LAKE", "PINE"];
    for street in streets {
        for but in [
            format!("{{\"prefix\":\"{}\"}}", &street[..2]),
            format!("{{\"suffix\":\"{}\"}}", &street[2..]),
            format!("{{\"equals-ignore-case\":\"{}\"}}", street.to_lowercase()),
            format!("{{\"wildcard\":\"{}*\"}}", &street[..3]),
        ] {
            partial.push(format!("{{\"properties\":{{\"STREET\":[{{\"anything-but\":{but}}}]}}}}"));
        }
    }
    let mut all = partial.clone();
    all.extend(of_one_operator(parcels).into_iter().filter(|(name, _)| *name == "arrays").flat_map(|(_, rules)| rules));
    [partial, all]
}

/// A rule about the last field of a parcel.
pub fn last_field() -> Vec<String> {
    vec!["{\"geometry\":{\"firstCoordinates\":{\"z\":[1]}}}".to_owned()]
}
