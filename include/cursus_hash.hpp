// cursus_consumer.hpp, and `std::hash<cursus::topic_partition>` for C++17. From C++20 on, that header has it too.
//
// Programs written for earlier versions may have their own specialisation. In C++17, ours would conflict with it.

#pragma once

#include <functional>

#include "cursus_consumer.hpp"

#if __cplusplus < 202002L || !defined(__cpp_concepts)
template <>
struct std::hash<cursus::topic_partition> : cursus::detail::partition_hash {};
#endif
