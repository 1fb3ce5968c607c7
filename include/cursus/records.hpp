// Records and batches. Part of cursus_consumer.hpp.

#pragma once

#include <chrono>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "details.hpp"
#include "errors.hpp"

namespace [[gnu::visibility("default")]] cursus {

/**
 * A view of a record. It is valid while any copy of its batch exists or, in an iteration, until the iterator advances.
 */
class record {
public:
  explicit record(const cursus_record_t *source) : record_(source) {}

  /** The topic name. Valid for the lifetime of the process. */
  std::string_view topic_name() const { return record_->topic; }
  /** The same as a C string. To compare it, use `topic_name`, because `==` would compare the pointers. */
  const char *topic() const { return record_->topic; }
  std::uint32_t partition() const { return record_->partition; }
  topic_partition place() const { return {topic(), partition()}; }
  std::uint64_t offset() const { return record_->offset; }
  /** The key's bytes. Empty if the record has no key. */
  std::string_view key() const { return bytes(record_->key); }
  /** The value's bytes. */
  std::string_view value() const { return bytes(record_->value); }
  bool is_control() const { return record_->is_control; }

  const cursus_record_t *get() const { return record_; }

private:
  static std::string_view bytes(const cursus_bytes_t &source) {
    return {reinterpret_cast<const char *>(source.data), source.length};
  }

  const cursus_record_t *record_;
};

struct dead_letter;

namespace detail {

/** What `->` returns for a batch's iterator, which has no `record` object to point to. */
class record_pointer {
public:
  explicit record_pointer(record target) : target_(target) {}
  const record *operator->() const { return &target_; }

private:
  record target_;
};

}  // namespace detail

/** An immutable range of records. Copies share the record data. */
class batch {
public:
  class iterator {
  public:
    using iterator_category = std::random_access_iterator_tag;
    using value_type = record;
    using difference_type = std::ptrdiff_t;
    using pointer = detail::record_pointer;
    using reference = record;

    iterator() = default;
    explicit iterator(const cursus_record_t *at) : at_(at) {}

    record operator*() const { return record(at_); }
    pointer operator->() const { return pointer(**this); }
    record operator[](difference_type n) const { return record(at_ + n); }
    iterator &operator++() { return *this += 1; }
    iterator &operator--() { return *this -= 1; }
    iterator operator++(int) { return iterator(at_++); }
    iterator operator--(int) { return iterator(at_--); }
    iterator &operator+=(difference_type n) {
      at_ += n;
      return *this;
    }
    iterator &operator-=(difference_type n) {
      at_ -= n;
      return *this;
    }
    friend iterator operator+(iterator it, difference_type n) { return it += n; }
    friend iterator operator+(difference_type n, iterator it) { return it += n; }
    friend iterator operator-(iterator it, difference_type n) { return it -= n; }
    friend difference_type operator-(iterator a, iterator b) { return a.at_ - b.at_; }
    friend bool operator==(iterator a, iterator b) { return a.at_ == b.at_; }
    friend std::strong_ordering operator<=>(iterator a, iterator b) { return a.at_ <=> b.at_; }

  private:
    const cursus_record_t *at_ = nullptr;
  };
  using const_iterator = iterator;
  using value_type = record;

  /** Creates an empty batch. */
  batch() = default;
  /** Takes ownership of a C batch. */
  explicit batch(cursus_batch_t *source) : batch_(source) { records_ = cursus_batch_records(source, &count_); }
  batch(const batch &other) : batch(other.incomplete_ ? batch() : batch(cursus_batch_copy(other.get()))) {
    incomplete_ = other.incomplete_;
  }
  batch(batch &&other) noexcept { swap(other); }
  batch &operator=(batch other) noexcept {
    swap(other);
    return *this;
  }

  void swap(batch &other) noexcept {
    std::swap(batch_, other.batch_);
    std::swap(records_, other.records_);
    std::swap(count_, other.count_);
    std::swap(incomplete_, other.incomplete_);
  }

  iterator begin() const { return iterator(complete().records_); }
  iterator end() const { return iterator(records_ + count_); }
  std::size_t size() const { return complete().count_; }
  bool empty() const { return size() == 0; }
  record operator[](std::size_t i) const { return record(complete().records_ + i); }
  /** Decodes the optional fields of record `i`: producer, event and transaction data. */
  record_details details(std::size_t i) const { return detail::read_details(get(), i); }
  /** The origin and the failure of record `i`, if it is a dead letter. */
  std::optional<cursus::dead_letter> dead_letter(std::size_t i) const;

  /** The offsets that committing this batch would commit: the last offset plus one, per partition. */
  offsets next_offsets() const {
    return detail::offsets_of([&](auto out) { return cursus_batch_next_offsets(get(), out); });
  }
  /** Concatenates batches of the same consumer. */
  static batch join(const std::vector<batch> &batches) {
    std::vector<const cursus_batch_t *> all;
    for (const auto &one : batches) all.push_back(one.get());
    return from_output([&](auto out) { return cursus_batch_join(all.data(), all.size(), out); });
  }
  /** The records in the range [first, last), as a batch that can be committed separately. */
  batch slice(std::size_t first, std::size_t last) const {
    return from_output([&](auto out) { return cursus_batch_slice(get(), first, last, out); });
  }
  /** The records at the given indices, in that order. */
  batch select(const std::vector<std::size_t> &indices) const {
    return from_output([&](auto out) { return cursus_batch_select(get(), indices.data(), indices.size(), out); });
  }
  /** Splits the batch by partition. Each part keeps its records' order, and can be committed separately. */
  std::map<topic_partition, batch> by_partition() const {
    std::map<topic_partition, std::vector<std::size_t>> indices;
    for (std::size_t i = 0; i < size(); i++) indices[(*this)[i].place()].push_back(i);

    std::map<topic_partition, batch> parts;
    for (const auto &[place, selected] : indices) parts.emplace(place, select(selected));
    return parts;
  }
  /** A copy that does not keep whole fetch responses in memory. Use it to retain a few records. */
  batch detach() const {
    return from_output([&](auto out) { return cursus_batch_detach(get(), out); });
  }
  /** The group membership under which the batch was read. Null if it is empty or was read without a group. */
  cursus::group_metadata group_metadata() const { return cursus::group_metadata(cursus_batch_group_metadata(get())); }

  const cursus_batch_t *get() const {
    if (complete().batch_) return batch_.get();
    // Never freed: the destructor of a global may still use an empty batch.
    static const cursus_batch_t *const none =
        detail::take_output<handle>([](auto out) { return cursus_batch_join(nullptr, 0, out); }).release();
    return none;
  }

private:
  friend class call;
  friend class consumer;
  template <class>
  friend class iteration;

  using handle = unique<cursus_batch_t, cursus_batch_free>;

  template <class Call>
  static batch from_output(Call call) {
    return batch(detail::take_output<handle>(call).release());
  }

  const batch &complete() const {
    if (incomplete_) std::rethrow_exception(incomplete_);
    return *this;
  }

  handle batch_;
  const cursus_record_t *records_ = nullptr;
  std::size_t count_ = 0;
  /** What reading the batch throws, if it is the original of an incomplete dead letter. */
  std::exception_ptr incomplete_;
};

/**
 * Where a dead letter came from and how it failed. A letter that fails again keeps its first origin and group. The
 * attempts, cause, location and time are those of the latest failure.
 */
struct dead_letter {
  /** The original's topic. */
  std::string topic;
  /** The original's partition. */
  std::uint32_t partition = 0;
  /** The original's offset. */
  std::uint64_t offset = 0;
  /** The `group_id` of the consumer that gave up on the original, if it had one. */
  std::optional<std::string> group;
  /** The number of attempts that were made. */
  std::uint32_t attempts = 0;
  /** The handler's error. */
  std::string cause;
  /** Where the handler raised the error, if that is known. */
  std::optional<std::string> location;
  /** When the letter was written. Letters from version 0.2.0 have no time. */
  std::optional<std::chrono::time_point<std::chrono::system_clock, std::chrono::milliseconds>> time;
  /** The original's metadata. */
  std::optional<std::string> metadata;
  /** True if the original's metadata, producer and transaction fields were too large for the letter. */
  bool details_omitted = false;
  /**
   * One record, as the handler first received it. It cannot be committed; commit the letter instead. If the letter is
   * `incomplete`, reading this batch throws `invalid_state_error`.
   */
  batch original;
  /** True if the original's key or value was too large for the letter. The record must then be read from its topic. */
  bool incomplete = false;
};

inline std::optional<dead_letter> batch::dead_letter(std::size_t i) const {
  const unique<cursus_dead_letter_t, cursus_dead_letter_free> source(cursus_record_any_dead_letter(get(), i));
  if (!source) return std::nullopt;

  cursus::dead_letter letter;
  letter.original = batch(cursus_batch_copy(cursus_dead_letter_original(source.get())));
  letter.topic = letter.original[0].topic();
  letter.partition = letter.original[0].partition();
  letter.offset = letter.original[0].offset();
  letter.metadata = letter.original.details(0).metadata;
  if (cursus_error_t *problem = cursus_dead_letter_check(source.get())) {
    letter.incomplete = true;
    letter.original.incomplete_ = std::make_exception_ptr(invalid_state_error(problem));
  }

  letter.attempts = cursus_dead_letter_attempts(source.get());
  letter.cause = cursus_dead_letter_cause(source.get());
  letter.details_omitted = cursus_dead_letter_details_omitted(source.get());
  if (const char *name = cursus_dead_letter_group(source.get())) letter.group = name;
  if (const char *location = cursus_dead_letter_location(source.get())) letter.location = location;
  if (std::int64_t time = 0; cursus_dead_letter_time_ms(source.get(), &time)) {
    letter.time.emplace(std::chrono::milliseconds(time));
  }
  return letter;
}

inline batch handler_failed_error::records() const { return batch(cursus_batch_copy(cursus_error_records(get()))); }

}  // namespace cursus
