//! A baseline that only lists the positions of JSON's structural characters, the minimum work of any fast parser. It
//! uses the common SIMD technique and none of our code.

use std::arch::x86_64::{
    __m256i, _mm_clmulepi64_si128, _mm_cvtsi128_si64, _mm_set_epi64x, _mm_set1_epi8, _mm256_cmpeq_epi8,
    _mm256_loadu_si256, _mm256_movemask_epi8, _mm256_or_si256, _mm256_set1_epi8,
};

/// Whether the CPU has the required instructions.
pub fn is_possible() -> bool {
    is_x86_feature_detected!("avx2") && is_x86_feature_detected!("pclmulqdq") && is_x86_feature_detected!("bmi1")
}

/// Lists the structural positions. The text must have no backslashes, as in this benchmark.
pub fn scan(text: &[u8], places: &mut Vec<u32>) {
    assert!(is_possible(), "AVX2 is not there");
    // SAFETY: the assertion above checked the CPU features.
    unsafe { places_of(text, places) }
}

#[target_feature(enable = "avx2,pclmulqdq,bmi1")]
fn places_of(text: &[u8], places: &mut Vec<u32>) {
    places.clear();
    places.reserve(text.len() + 64);
    let (blocks, rest) = text.as_chunks::<64>();
    let mut last = [b' '; 64];
    last[..rest.len()].copy_from_slice(rest);
    let (mut inside, mut base) = (0_u64, 0);
    for block in blocks.iter().chain([&last]) {
        let from = block.as_ptr().cast::<__m256i>();
        // SAFETY: a block has 64 bytes.
        let halves = unsafe { [_mm256_loadu_si256(from), _mm256_loadu_si256(from.add(1))] };
        let is = |half, byte: u8| _mm256_cmpeq_epi8(half, _mm256_set1_epi8(byte as i8));
        let mask = |halves: [__m256i; 2]| {
            let [low, high] = halves.map(|half| _mm256_movemask_epi8(half) as u32);
            u64::from(high) << 32 | u64::from(low)
        };
        let quotes = mask(halves.map(|half| is(half, b'"')));
        let marks = mask(halves.map(|half| {
            let curled = _mm256_or_si256(half, _mm256_set1_epi8(0x20));
            let brackets = _mm256_or_si256(is(curled, b'{'), is(curled, b'}'));
            _mm256_or_si256(brackets, _mm256_or_si256(is(half, b':'), is(half, b',')))
        }));
        let product = _mm_clmulepi64_si128::<0>(_mm_set_epi64x(0, quotes as i64), _mm_set1_epi8(-1));
        let strings = _mm_cvtsi128_si64(product) as u64 ^ inside;
        inside = ((strings as i64) >> 63) as u64;
        let mut found = (marks & !strings) | quotes;
        while found != 0 {
            places.push(base + found.trailing_zeros());
            found &= found - 1;
        }
        base += 64;
    }
}
